import type { Driver } from '../../core/driver/driver.js';
import { readEvents } from '../../drivers/shared/read-events.js';
import type { StanMonitoring } from '../../monitoring/index.js';
import { MigrationError } from '../endpoints/migration.error.js';
import { assertLeader } from '../endpoints/same-system.js';
import { describeDurable, lookUpDurable, assertStopped } from './stan-durable.js';
import type { StanDurable } from './stan-durable.js';

/** Exactly where a durable stands: it goes on behind `lastSent`, after the events of `unacked`. */
export interface Position {
  /** The last event that was sent to it; 0 for none. */
  readonly lastSent: number;
  /** The sequences of those that it was sent and has not acked, in order. */
  readonly unacked: readonly number[];
}

/** As much of a position as the monitoring of STAN shows. */
export interface StanPositionSummary {
  readonly lastSent: number;
  readonly unacked: number;
}

/** What is needed to resume a durable of STAN. */
export interface StanAccess {
  readonly monitoring: StanMonitoring;
  /** A session under the client id that the durable is resumed with. */
  readonly driver: Driver;
}

/** How long the server may pause between two events that it sends in one go. */
const silenceMs = 1_500;

/** How often a durable is resumed until the server's count agrees with what it sends. */
const maxAttempts = 5;

/** How many events are under way while a durable is taken forward. */
const windowSize = 1_024;

/**
 * Reads the exact position of a durable without subscribers, and changes nothing: it subscribes with room for one
 * event and acks none, so the server sends again all that is unacked and nothing new. A durable with nothing unacked would
 * be sent a new event, so it is left alone.
 * @returns the position, what monitoring shows of it, and how many unacked events the channel's limits have dropped
 * @throws MigrationError if somebody else is subscribed, or the server's count does not come to agree with what it sends
 */
export async function readStanPosition(
  { monitoring, driver }: StanAccess,
  durable: StanDurable,
): Promise<Position & { readonly droppedCount: number; readonly mark: StanPositionSummary }> {
  // What is unacked stays unacked, since there is no other subscriber. An event that the limits drop meanwhile was copied
  // before, and is still to be handled.
  const unacked = new Set<number>();
  let found = durable;
  let sentCount = 0;
  for (let tries = 0; found.pendingCount > sentCount; tries += 1) {
    if (tries === maxAttempts) throw createMismatchError(found, sentCount);
    const sent = new Set<number>();
    const { pendingCount } = found;
    await resume(driver, found, 1, (sequence) => {
      sent.add(sequence);
      return { isAcked: false, isLast: sent.size >= pendingCount };
    });
    for (const sequence of sent) unacked.add(sequence);
    sentCount = sent.size;
    found = await lookUpDurable(monitoring, durable);
    assertStopped(found);
  }
  // The cluster may have another leader since.
  await assertLeader({ monitoring });
  // The server forgets what it cannot send again. With nothing left it has sent a new event, which belongs to the position.
  const oldCount = [...unacked].filter((sequence) => sequence <= durable.lastSent).length;
  return {
    lastSent: found.lastSent,
    unacked: inOrder(unacked),
    mark: { lastSent: found.lastSent, unacked: found.pendingCount },
    droppedCount: Math.max(0, durable.pendingCount - oldCount),
  };
}

/**
 * Takes a durable without subscribers forward to a position: it is sent all events up to there, and those that
 * are not to stay unacked are acked. Killed halfway, it goes on from where it is.
 * @throws MigrationError if somebody else is subscribed, or the server's count does not come to agree with what it sends
 */
export async function writeStanPosition(
  { monitoring, driver }: StanAccess,
  durable: StanDurable,
  { lastSent, unacked }: Position,
  onProgress: (sequence: number) => void,
): Promise<void> {
  const kept = new Set(unacked);
  const lookUp = async (): Promise<StanDurable> => {
    const found = await lookUpDurable(monitoring, durable);
    assertStopped(found);
    return found;
  };
  let found = durable;
  if (found.lastSent < lastSent) {
    // An ack makes room for another event. So the last events stay unacked for the moment: the room is full with the very
    // last of them, and nothing new is sent.
    const heldFrom = Math.max(found.lastSent, lastSent - windowSize) + 1;
    const heldCount = lastSent - heldFrom + 1 - unacked.filter((sequence) => sequence >= heldFrom).length;
    await resume(driver, found, kept.size + heldCount, (sequence) => {
      onProgress(sequence);
      return { isAcked: sequence < heldFrom && !kept.has(sequence), isLast: sequence >= lastSent };
    });
    found = await lookUp();
  }
  for (let tries = 0, isDone = found.pendingCount === 0; !isDone; tries += 1) {
    const [sent, left] = [new Set<number>(), new Set<number>()];
    const { pendingCount } = found;
    if (tries === maxAttempts) throw createMismatchError(found, kept.size);
    await resume(driver, found, 1, (sequence) => {
      const isAcked = sequence <= lastSent && !kept.has(sequence);
      sent.add(sequence);
      if (!isAcked) left.add(sequence);
      return { isAcked, isLast: sent.size >= pendingCount };
    });
    found = await lookUp();
    // With everything acked the server has sent one new event, which may have come too late to be seen.
    isDone = found.pendingCount <= Math.max(1, left.size);
  }
}

/** What to do about an event that has come. */
type Take = (sequence: number) => { readonly isAcked: boolean; readonly isLast: boolean };

/** Subscribes to a durable until the last event has come, or none for a while; then closes, so that the durable stays. */
async function resume(driver: Driver, durable: StanDurable, maxInFlight: number, take: Take): Promise<void> {
  // The server stores the limits of the last request, so ack wait stays what it is.
  const { channel, durableName, queueGroup, ackWaitMs } = durable;
  await readEvents(driver, {
    request: {
      subject: channel,
      durableName,
      queueGroup,
      ackWaitMs,
      maxInFlight,
      manualAck: true,
      // The server ignores it for a durable that it has.
      startAt: 'first',
    },
    patience: { emptyAfterMs: silenceMs, stalledAfterMs: silenceMs },
    take: (message) => {
      const { isAcked, isLast } = take(message.sequence);
      if (isAcked) message.ack();
      return isLast;
    },
    onSilence: () => undefined,
  });
}

function inOrder(sequences: ReadonlySet<number>): number[] {
  return [...sequences].sort((one, other) => one - other);
}

function createMismatchError(durable: StanDurable, sentCount: number): MigrationError {
  const counted = `NATS Streaming counts ${durable.pendingCount} unacked events for ${describeDurable(durable)}`;
  return new MigrationError('does-not-agree', `${counted} and sends ${sentCount} of them; run it again`);
}
