import { setTimeout as pause } from 'node:timers/promises';
import { systemClock } from '../../core/clock.js';
import { AckSubject } from '../../drivers/jetstream/reading/jetstream-message.js';
import { MigrationError } from '../endpoints/migration.error.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import { expireAckWait, shortAckWaitTakesMs } from '../../drivers/jetstream/reading/jetstream-consumer.js';
import { findConsumer, createClosedConsumer, setStage, moverGroup } from './moved-consumer.js';
import type { ConsumerRef, FoundConsumer, MovedConsumer, MoveRecord } from './moved-consumer.js';
import { describeDurable } from './stan-durable.js';
import type { Position, StanPositionSummary } from './stan-position.js';

/** How many events are asked for at a time. */
const batchSize = 4_096;

/** How long the server may take for a batch, or to count the acks. */
const replyTimeoutMs = 10_000;
/** The server writes acks to disk every 100 ms. Source: nats-server 2.15.2 server/filestore.go (flushLoop). */
const acksStoredWithinMs = 250;
const ackText = '+ACK';
/** Ack wait is over at once, and still is after a restart of the server, which forgets a plain NAK. */
const nakText = '-NAK {"delay":1}';

/**
 * Makes the consumer that stands exactly at a position. JetStream makes none with unacked events, so it is given all events
 * from the first unacked one on, without their data, and then acks those that STAN has acked. It is closed to readers until it
 * is finished; if the command dies halfway, the next run replaces it.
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

/** What a service has done with STAN since its move; all sequences but those of `onStan` are the stream's. */
interface StanSince {
  readonly onStan: StanPositionSummary;
  readonly lastSent: number;
  /** Whether the service has handled an event with STAN. */
  readonly isHandled: (sequence: number) => boolean;
}

/**
 * Adds what a service has handled with STAN since its move to the position that it has on JetStream: afterwards it goes on
 * with what it has handled on neither side. The consumer is closed to readers meanwhile. Killed halfway, it can be run
 * again.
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
  // A server that is killed before would have the stage, and not the acks.
  await pause(acksStoredWithinMs);
  await setStage(jetstream, ref, found, 'ready', memory);
  // Then the unacked events come first, even to a service that starts at once.
  if ((memory.taken?.unacked ?? 0) > 0) await pause(shortAckWaitTakesMs);
}

/**
 * Reads the exact position of a consumer without readers, and leaves it closed to readers.
 * @throws MigrationError if the server's count does not agree with what it sends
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
      `${describeDurable(ref)} has put events off for later, and JetStream does not say which: move it back once it has ` +
        'handled them. It can go on there',
    );
  return { lastSent: delivered.stream_seq, unacked: [...unacked].sort((one, other) => one - other) };
}

/** The server sends an event that was put off only when its time has come, but the first unacked one ends what is acked. */
async function firstUnacked({ api }: JetStreamEndpoint, ref: ConsumerRef, consumer: FoundConsumer): Promise<number> {
  const from = consumer.ack_floor.stream_seq + 1;
  const { message } = await api.request<{ readonly message: { readonly seq: number } }>(
    `STREAM.MSG.GET.${ref.stream}`,
    {
      seq: from,
      next_by_subj: ref.channel,
    },
  );
  return message.seq;
}

/** Takes all events up to the last one that was sent, and acks those that are not kept. */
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
      // One behind the position can come if the copy of a gap is not finished; it is new to the service.
      const isKept = missing.delete(sequence) || sequence > lastSent;
      last = sequence;
      if (isKept) kept.push(reply);
      else connection.publish(reply, ackText);
    });
    const leftThere = count > 0 ? left - count : await countEvents(jetstream, ref, last + 1, lastSent);
    // Some may have expired meanwhile, but not none.
    if (leftThere === left) throw createMismatchError(ref, 0, left);
    left = leftThere;
    onProgress(total - left, total);
  }
  // Not before the last event has come: what is given back is sent again with the next ones.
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

/** Waits until the server has counted the acks; fewer are left than wanted if an event has just expired. */
async function waitForPendingCount(
  jetstream: JetStreamEndpoint,
  ref: ConsumerRef,
  wantedCount: number,
): Promise<FoundConsumer> {
  const deadline = Date.now() + replyTimeoutMs;
  for (;;) {
    const found = await findConsumer(jetstream, ref);
    if (found !== undefined && found.num_ack_pending <= wantedCount) return found;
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

/** An event as it comes from a consumer, without its data. */
interface PulledEvent {
  readonly sequence: number;
  /** The subject that takes its ack. */
  readonly reply: string;
}

/** Takes up to `count` events that are there, and returns how many came. */
async function pull(
  { api, connection }: JetStreamEndpoint,
  { stream, consumer }: ConsumerRef,
  count: number,
  onEvent: (event: PulledEvent) => void,
): Promise<number> {
  const subject = api.nextSubject(stream, consumer);
  const events = await connection.requestMany(
    subject,
    JSON.stringify({ batch: count, no_wait: true, group: moverGroup }),
    {
      strategy: 'count',
      maxMessages: count,
      maxWait: replyTimeoutMs,
      noMux: true,
    },
  );
  const ackSubject = new AckSubject();
  let receivedCount = 0;
  for await (const { reply = '' } of events) {
    const bytes = Buffer.from(reply);
    // Anything else says that there are no more.
    if (!ackSubject.read(bytes, 0, bytes.length)) break;
    receivedCount += 1;
    onEvent({ sequence: ackSubject.sequence, reply });
  }
  return receivedCount;
}
