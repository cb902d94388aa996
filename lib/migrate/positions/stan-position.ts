import type { Driver } from '../../core/driver/driver.js';
import { readEvents } from '../../drivers/shared/read-events.js';
import type { StanMonitoring } from '../../stan-monitoring/index.js';
import { MigrationError } from '../endpoints/migration.error.js';
import { assertLeader } from '../endpoints/same-system.js';
import { describeDurable, lookUpDurable, assertStopped } from './stan-durable.js';
import type { StanDurable } from './stan-durable.js';

/** The exact position of a durable: it receives the `unacked` events again, then resumes after `lastSent`. */
export interface Position {
  /** The last sequence delivered; 0 for none. */
  readonly lastSent: number;
  /** The delivered but unacked sequences, in order. */
  readonly unacked: readonly number[];
}

/** The part of a position that STAN's monitoring shows. */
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

/** The longest pause expected within one burst of deliveries. */
const silenceMs = 1_500;

/** How many times to resume a durable until the server's pending count matches what it delivers. */
const maxAttempts = 5;

/** The in-flight window while a durable is advanced. */
const windowSize = 1_024;

/**
 * Reads the exact position of an offline durable without changing it. It subscribes with `maxInFlight` 1 and acks
 * nothing, so the server redelivers all unacked events and no new ones. A durable with no unacked events would be sent
 * a new one, so it is not resumed.
 * @returns the position, its summary from monitoring, and how many unacked events the channel's limits have dropped
 * @throws MigrationError if the durable has a subscriber, or the pending count never matches what is delivered
 */
export async function readStanPosition(
  { monitoring, driver }: StanAccess,
  durable: StanDurable,
): Promise<Position & { readonly droppedCount: number; readonly mark: StanPositionSummary }> {
  // With no other subscriber, unacked events stay unacked. An event that the limits drop meanwhile was already copied
  // and still needs handling.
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
  // The leader may have changed meanwhile.
  await assertLeader({ monitoring });
  // The server forgets events that it cannot redeliver. If none are left it sends a new event, which becomes part of
  // the position.
  const oldCount = [...unacked].filter((sequence) => sequence <= durable.lastSent).length;
  return {
    lastSent: found.lastSent,
    unacked: inOrder(unacked),
    mark: { lastSent: found.lastSent, unacked: found.pendingCount },
    droppedCount: Math.max(0, durable.pendingCount - oldCount),
  };
}

/**
 * Advances an offline durable to a position by receiving all events up to it and acking those that must not stay
 * pending. Safe to kill and rerun.
 * @throws MigrationError if the durable has a subscriber, or the pending count never matches what is delivered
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
  if (found.isLost === true) {
    // Subscribing recreates the durable at the first event.
    await resume(driver, found, 1, () => ({ isAcked: false, isLast: true }));
    found = await lookUp();
  }
  if (found.lastSent < lastSent) {
    // Each ack lets the server send another event. Hold back the last acks, so that the window is full exactly at
    // `lastSent` and nothing beyond it is sent.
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
    const { pendingCount, lastSent: sentBefore } = found;
    if (tries === maxAttempts) throw createMismatchError(found, kept.size);
    await resume(driver, found, 1, (sequence) => {
      const isAcked = sequence <= lastSent && !kept.has(sequence);
      sent.add(sequence);
      if (!isAcked) left.add(sequence);
      return { isAcked, isLast: sent.size >= pendingCount };
    });
    found = await lookUp();
    // If everything was acked, the server may have sent one new event, possibly too late to be seen here.
    isDone = found.pendingCount <= Math.max(found.lastSent > sentBefore ? 1 : 0, left.size);
  }
}

/** Decides whether to ack a delivered event and whether to stop. */
type Take = (sequence: number) => { readonly isAcked: boolean; readonly isLast: boolean };

/**
 * Subscribes to a durable until the last event arrives or deliveries stop, then closes the subscription, which keeps
 * the durable.
 */
async function resume(driver: Driver, durable: StanDurable, maxInFlight: number, take: Take): Promise<void> {
  // The server stores the options of the latest subscribe request, so pass the existing ack wait.
  const { channel, durableName, queueGroup, ackWaitMs } = durable;
  await readEvents(driver, {
    request: {
      subject: channel,
      durableName,
      queueGroup,
      ackWaitMs,
      maxInFlight,
      manualAck: true,
      // Ignored for an existing durable.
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
