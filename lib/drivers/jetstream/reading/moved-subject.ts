import { findAckFloor } from '../ack-floor.js';
import { firstWhere, getLastEvent, getNextEvent } from '../find-event.js';
import type { FoundEvent } from '../find-event.js';
import { sourceHeader } from './copied-times.js';
import { hasEvents, isForbidden, JetStreamApiError, unlessMissing } from '../connection/jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';
import { consumerMetadata } from './service-consumer.js';
import type { StreamIndex } from './stream-index.js';

/**
 * The subject of a stopped service was moved to another stream and back. The events of that period are in the other
 * stream.
 */
export interface MovedSubject {
  readonly stream: string;
  /** When the first unread event and the last event were stored there. */
  readonly fromMs: number;
  readonly toMs: number;
}

export interface MovedSubjectReader {
  readonly api: JetStreamApi;
  readonly subject: string;
  readonly consumer: string;
}

/**
 * Finds the first move that a consumer has missed: the consumer existed throughout, and no counterpart in the other
 * stream has read the events there. Rejects with a `JetStreamApiError`.
 */
export async function findMovedSubject(
  reader: MovedSubjectReader,
  formerSubjects: StreamIndex,
  { stream: home, consumer }: { readonly stream: StreamInfo; readonly consumer: ConsumerInfo },
): Promise<MovedSubject | undefined> {
  const sinceMs = getReadElsewhereMs(consumer);
  const moves: MovedSubject[] = [];
  try {
    for (const name of await formerSubjects.streamsWith(reader.subject)) {
      const move = name === home.config.name ? undefined : await unreadIn(reader, name, sinceMs);
      if (move !== undefined && !(await hasEventsDuring(reader, home, move))) moves.push(move);
    }
  } catch (error) {
    // The user may not get single messages, or a stream is unavailable. The next start checks again.
    if (!isForbidden(error) && !(error instanceof JetStreamApiError && error.isTransient)) throw error;
  }
  return moves.sort((one, other) => one.fromMs - other.fromMs)[0];
}

/** The time up to which a consumer has missed nothing that was stored in other streams. */
export function getReadElsewhereMs({ created, config }: ConsumerInfo): number {
  return Date.parse(config.metadata?.[consumerMetadata.elsewhere] ?? created);
}

/**
 * Records in the consumer's metadata that the move is handled, and deletes its counterparts in the other streams. Never
 * rejects.
 */
export async function finishMovedSubject(
  { api, consumer: name }: MovedSubjectReader,
  { home, toMs, streams }: MovedSubject & { readonly home: string; readonly streams: readonly string[] },
  { config }: ConsumerInfo,
): Promise<void> {
  const metadata = { ...config.metadata, [consumerMetadata.elsewhere]: new Date(Math.ceil(toMs)).toISOString() };
  try {
    await api.putConsumer(home, { ...config, metadata }, 'update');
    for (const stream of streams) await unlessMissing(api.deleteConsumer(stream, name));
  } catch {
    // Safe to ignore: a consumer that is left in another stream has no unread events, so `unreadIn()` skips that stream.
  }
}

/** Whether a consumer still has events from before the move. Rejects with a `JetStreamApiError`. */
export async function hasEarlierEvents(
  { api, subject }: MovedSubjectReader,
  stream: StreamInfo,
  consumer: ConsumerInfo,
  { fromMs }: MovedSubject,
): Promise<boolean> {
  const ackFloor = await findAckFloor(api, stream, subject, consumer);
  const next = await getNextEvent(api, stream.config.name, subject, ackFloor + 1);
  return next !== undefined && next.storedAtMs < fromMs;
}

async function unreadIn(
  { api, subject, consumer }: MovedSubjectReader,
  name: string,
  sinceMs: number,
): Promise<MovedSubject | undefined> {
  const last = await getLastEvent(api, name, subject);
  if (last === undefined || last.storedAtMs <= sinceMs) return undefined;
  const there = await unlessMissing(api.consumerInfo(name, consumer));
  if (there !== undefined && !hasEvents(there)) return undefined;
  const first = await firstSince(api, await api.streamInfo(name), subject, sinceMs);
  return first === undefined ? undefined : { stream: name, fromMs: first.storedAtMs, toMs: last.storedAtMs };
}

/** If so, one of the two streams only has copies, since a subject belongs to one stream at a time. */
async function hasEventsDuring(
  { api, subject }: MovedSubjectReader,
  home: StreamInfo,
  { stream, fromMs, toMs }: MovedSubject,
): Promise<boolean> {
  const first = await firstSince(api, home, subject, fromMs);
  return first !== undefined && (first.storedAtMs <= toMs || sourceHeader.exec(first.headers)?.[1] === stream);
}

async function firstSince(
  api: JetStreamApi,
  { config: { name }, state }: StreamInfo,
  subject: string,
  sinceMs: number,
): Promise<FoundEvent | undefined> {
  const range = { stream: name, subject, from: state.first_seq, to: state.last_seq };
  const next = await firstWhere(api, range, ({ storedAtMs }) => storedAtMs >= sinceMs);
  return getNextEvent(api, name, subject, next);
}
