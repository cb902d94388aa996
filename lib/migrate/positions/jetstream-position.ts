import { setTimeout as pause } from 'node:timers/promises';
import { systemClock } from '../../core/util/clock.js';
import { findAckFloor } from '../../drivers/jetstream/ack-floor.js';
import { expireAckWait, shortAckWaitTakesMs } from '../../drivers/jetstream/reading/jetstream-consumer.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import { MigrationError } from '../endpoints/migration.error.js';
import { pullAvailable } from '../endpoints/read-stream.js';
import { findConsumer, createClosedConsumer, setStage, moverGroup } from './moved-consumer.js';
import type { ConsumerRef, FoundConsumer, MovedConsumer, MoveRecord } from './moved-consumer.js';
import { describeDurable } from './stan-durable.js';
import type { Position, StanPositionSummary } from './stan-position.js';

/** Events per pull request. */
const batchSize = 4_096;

/** How long the server may take to send a batch, or go without processing an ack. */
const replyTimeoutMs = 10_000;
/** The server writes acks to disk every 100 ms. Source: nats-server 2.15.2 server/filestore.go (flushLoop). */
const acksStoredWithinMs = 250;
const ackText = '+ACK';
/** Expires the ack wait immediately. Unlike a plain NAK, this survives a server restart. */
const nakText = '-NAK {"delay":1}';

/**
 * Creates a consumer at an exact position. JetStream cannot create one with pending events, so this pulls the headers
 * of all events from the first unacked one, and acks those that were acked on STAN. Services cannot read from the
 * consumer until it is complete; after a crash the next run replaces it.
 * @returns how many of the unacked events the stream does not have
 */
export async function writeJetStreamPosition(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  { lastSent, unacked, mark }: Position & { readonly mark: StanPositionSummary },
  { limits, onProgress }: Pick<MoveRecord, 'limits'> & { readonly onProgress: (done: number, total: number) => void },
): Promise<number> {
  await createClosedConsumer(jetstream, ref, { limits }, unacked[0] ?? lastSent + 1);
  const { keptCount, missingCount } =
    unacked.length === 0
      ? { keptCount: 0, missingCount: 0 }
      : await deliver(jetstream, ref, { lastSent, unacked }, onProgress);
  const found = await waitForPendingCount(jetstream, ref, keptCount);
  const taken = { lastSent, unacked: keptCount, deliveries: found.delivered.consumer_seq };
  await openToService(jetstream, ref, found, { limits, taken: { ...taken, onStan: mark } });
  return missingCount;
}

/** A service's progress on STAN since it was moved. Except in `onStan`, sequences are those of the stream. */
interface StanSince {
  readonly onStan: StanPositionSummary;
  readonly lastSent: number;
  /** Whether the service has handled the event on STAN. */
  readonly isHandled: (sequence: number) => boolean;
}

/**
 * Merges a service's later progress on STAN into its JetStream position, so that it resumes with the events it has
 * handled on neither. Services cannot read from the consumer meanwhile. Safe to kill and rerun.
 */
export async function addStanPosition(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  { found, memory }: MovedConsumer,
  { onStan, lastSent, isHandled }: StanSince,
): Promise<Pick<Position, 'lastSent'> & { readonly unackedCount: number }> {
  const { connection, api } = jetstream;
  const closed = await setStage(jetstream, ref, found, 'returning', memory);
  const unlimited = { ...closed, config: { ...closed.config, max_ack_pending: -1 } };
  await api.putConsumer(ref.stream, unlimited.config, 'update');
  await expireAckWait(api, ref.stream, unlimited.config, systemClock);
  const newCount = await countEvents(jetstream, ref, closed.delivered.stream_seq + 1, lastSent);
  const kept: string[] = [];
  for (let left = closed.num_ack_pending + newCount, count = -1; left > 0 && count !== 0; left -= count)
    count = await pull(jetstream, ref, Math.min(batchSize, left), ({ sequence, reply }) => {
      if (isHandled(sequence)) connection.publish(reply, ackText);
      else kept.push(reply);
    });
  for (const reply of kept) connection.publish(reply, nakText);
  await connection.flush();
  const { delivered } = await waitForPendingCount(jetstream, ref, kept.length);
  const position = { lastSent: delivered.stream_seq, unacked: kept.length, deliveries: delivered.consumer_seq };
  await openToService(jetstream, ref, closed, { ...memory, taken: { ...position, onStan } });
  return { lastSent: position.lastSent, unackedCount: kept.length };
}

async function openToService(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  found: FoundConsumer,
  memory: MoveRecord,
): Promise<void> {
  // Otherwise a server crash could persist the stage but not the acks.
  await pause(acksStoredWithinMs);
  await setStage(jetstream, ref, found, 'ready', memory);
  // Wait, so that unacked events are delivered first even if the service starts immediately.
  if ((memory.taken?.unacked ?? 0) > 0) await pause(shortAckWaitTakesMs);
}

/**
 * Reads the exact position of an idle consumer, and leaves it closed to services.
 * @throws MigrationError if the server's pending count differs from what it delivers
 */
export async function readJetStreamPosition(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  { found, memory }: MovedConsumer,
): Promise<Position> {
  const closed = await setStage(jetstream, ref, found, 'returning', memory);
  const { delivered, num_ack_pending: pendingCount } = closed;
  const unacked = new Set<number>();
  if (pendingCount > 0) await expireAckWait(jetstream.api, ref.stream, closed.config, systemClock);
  for (let receivedCount = -1; unacked.size < pendingCount && receivedCount !== 0;) {
    const count = Math.min(batchSize, pendingCount - unacked.size);
    receivedCount = await pull(jetstream, ref, count, ({ sequence }) => void unacked.add(sequence));
  }
  if (unacked.size === pendingCount - 1) unacked.add(await firstUnacked(jetstream, ref, closed));
  if (unacked.size < pendingCount)
    throw new MigrationError(
      'too-early',
      `${describeDurable(ref)} has events waiting for a delayed retry, which JetStream does not list: move it back once it has ` +
        'handled them. It can keep running on JetStream',
    );
  return { lastSent: delivered.stream_seq, unacked: [...unacked].sort((one, other) => one - other) };
}

/**
 * The server does not redeliver an event before its nak delay ends, but the first unacked event directly follows the
 * ack floor.
 */
async function firstUnacked({ api }: JetStreamEndpoint, ref: ConsumerRef, consumer: FoundConsumer): Promise<number> {
  const from = (await findAckFloor(api, await api.streamInfo(ref.stream), ref.channel, consumer)) + 1;
  const { message } = await api.getEvent(ref.stream, { seq: from, next_by_subj: ref.channel });
  return message.seq;
}

/** Pulls all events up to `lastSent` and acks those that must not stay pending. */
async function deliver(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  { lastSent, unacked }: Position,
  onProgress: (done: number, total: number) => void,
): Promise<{ readonly keptCount: number; readonly missingCount: number }> {
  const { connection } = jetstream;
  const missing = new Set(unacked);
  const kept: string[] = [];
  let last = (unacked[0] ?? 1) - 1;
  let left = await countEvents(jetstream, ref, last + 1, lastSent);
  const total = left;
  while (left > 0) {
    const count = await pull(jetstream, ref, Math.min(batchSize, left), ({ sequence, reply }) => {
      // An event beyond the position can arrive while a gap is being filled. It is new to the service.
      const isKept = missing.delete(sequence) || sequence > lastSent;
      last = sequence;
      if (isKept) kept.push(reply);
      else connection.publish(reply, ackText);
    });
    const leftThere = count > 0 ? left - count : await countEvents(jetstream, ref, last + 1, lastSent);
    // Events may have expired meanwhile, but each round must make progress.
    if (leftThere === left) throw createMismatchError(ref, 0, left);
    left = leftThere;
    onProgress(total - left, total);
  }
  // Nak only after the last pull, or these events would be redelivered with the next batch.
  for (const reply of kept) connection.publish(reply, nakText);
  await connection.flush();
  return { keptCount: kept.length, missingCount: missing.size };
}

interface StreamState {
  readonly first_seq: number;
  readonly last_seq: number;
  readonly deleted?: readonly number[] | null;
}

/** How many events a stream has in a range of sequences. */
async function countEvents(
  jetstream: JetStreamEndpoint,
  { stream }: ConsumerRef,
  from: number,
  to: number,
): Promise<number> {
  const subject = `STREAM.INFO.${stream}`;
  const { state } = await jetstream.request<{ state: StreamState }>(subject, { deleted_details: true });
  const first = Math.max(from, state.first_seq);
  const last = Math.min(to, state.last_seq);
  const deletedCount = (state.deleted ?? []).filter((sequence) => sequence >= first && sequence <= last).length;
  return Math.max(0, last - first + 1 - deletedCount);
}

/** Waits until the server has processed the acks. Fewer events than expected are pending if one has just expired. */
async function waitForPendingCount(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  wantedCount: number,
): Promise<FoundConsumer> {
  for (let pendingCount = Infinity, deadline = 0; ;) {
    const found = await findConsumer(jetstream, ref);
    if (found !== undefined && found.num_ack_pending <= wantedCount) return found;
    if (found !== undefined && found.num_ack_pending < pendingCount)
      [pendingCount, deadline] = [found.num_ack_pending, Date.now() + replyTimeoutMs];
    if (found === undefined || Date.now() > deadline)
      throw createMismatchError(ref, found?.num_ack_pending ?? 0, wantedCount);
    await pause(10);
  }
}

function createMismatchError(ref: ConsumerRef, actualCount: number, wantedCount: number): MigrationError {
  return new MigrationError(
    'does-not-agree',
    `JetStream counts ${actualCount} unacked events for ${describeDurable(ref)}, and ` +
      `${wantedCount} are expected; run it again`,
  );
}

/** A pulled event, without its payload. */
interface PulledEvent {
  readonly sequence: number;
  /** The ack subject. */
  readonly reply: string;
}

/** Pulls up to `count` available events and returns how many arrived. */
async function pull(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  count: number,
  onEvent: (event: PulledEvent) => void,
): Promise<number> {
  const request = { batch: count, group: moverGroup };
  let receivedCount = 0;
  for await (const [sequence, { reply = '' }] of pullAvailable(jetstream, ref, request, replyTimeoutMs)) {
    receivedCount += 1;
    onEvent({ sequence, reply });
  }
  return receivedCount;
}
