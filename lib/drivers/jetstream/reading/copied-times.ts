import type { StartAt } from '../../../core/options/subscription.js';
import { nsPerMs } from '../../../core/util/clock.js';
import { decodeHeaders, unlessMissing } from '../jetstream-api.js';
import type { EventSelector, JetStreamApi, StreamConfig } from '../jetstream-api.js';
import { copiedToKey, stageKey } from '../jetstream-streams.js';
import { timestampName } from '../nats-headers.js';

/**
 * The stream and sequence from which an event was sourced. Source: nats-server 2.15.2 server/stream.go
 * (genSourceHeader).
 */
export const sourceHeader = /^Nats-Stream-Source: ([^\s:]+)\S* (\d+)/m;

const timestampHeader = new RegExp(`^${timestampName}: (\\d+)`, 'm');

/** A start position that does not depend on any clock's current time. */
export type AbsoluteStart = Exclude<StartAt, { readonly agoMs: number }>;

/**
 * Converts a start time to a sequence if the stream was copied from STAN. The server knows only when the events were
 * copied, so this searches their original timestamps. Rejects with a `JetStreamApiError`.
 */
export async function startInCopy(
  api: JetStreamApi,
  { name, metadata }: StreamConfig,
  subject: string,
  startAt: AbsoluteStart,
): Promise<AbsoluteStart> {
  if (typeof startAt !== 'object' || 'sequence' in startAt || metadata?.[stageKey] === undefined) return startAt;
  const { state } = await api.streamInfo(name);
  const copiedTo = Number(metadata[copiedToKey] ?? state.last_seq);
  if (state.first_seq > copiedTo) return startAt;
  const search = (from: number, to: number): Promise<number> =>
    firstWhere(api, { stream: name, subject, from, to }, ({ storedAtMs }) => storedAtMs >= startAt.time.getTime());
  // The copied events and the later ones are searched separately, since their times come from different clocks.
  const next = await search(Math.max(1, state.first_seq), copiedTo);
  return { sequence: next <= copiedTo ? next : await search(next, state.last_seq) };
}

/** Events of one subject, between two sequences. */
interface EventRange {
  readonly stream: string;
  readonly subject: string;
  readonly from: number;
  readonly to: number;
}

/**
 * Binary search for the first event that satisfies `isWanted`, which must also hold for all later ones. Returns the
 * sequence after the range if there is none. Rejects with a `JetStreamApiError`.
 */
export async function firstWhere(
  api: JetStreamApi,
  { stream, subject, from, to }: EventRange,
  isWanted: (event: FoundEvent) => boolean,
): Promise<number> {
  let [next, end] = [from, to + 1];
  while (next < end) {
    const middle = Math.floor((next + end) / 2);
    const event = await getNextEvent(api, stream, subject, middle);
    if (event === undefined || event.sequence > to || isWanted(event)) end = middle;
    else next = event.sequence + 1;
  }
  return next;
}

export interface FoundEvent {
  readonly sequence: number;
  readonly storedAtMs: number;
  readonly headers: string;
}

/** The first event of a subject at or after a sequence. Rejects with a `JetStreamApiError`. */
export function getNextEvent(
  api: JetStreamApi,
  stream: string,
  subject: string,
  sequence: number,
): Promise<FoundEvent | undefined> {
  return find(api, stream, { seq: sequence, next_by_subj: subject });
}

/** The last event of a subject. Rejects with a `JetStreamApiError`. */
export function getLastEvent(api: JetStreamApi, stream: string, subject: string): Promise<FoundEvent | undefined> {
  return find(api, stream, { last_by_subj: subject });
}

async function find(api: JetStreamApi, stream: string, which: EventSelector): Promise<FoundEvent | undefined> {
  const event = await unlessMissing(api.getEvent(stream, which));
  if (event === undefined) return undefined;
  const { seq, time } = event.message;
  const headers = decodeHeaders(event);
  const timestampNs = timestampHeader.exec(headers)?.[1];
  const storedAtMs = timestampNs === undefined ? Date.parse(time) : Number(timestampNs) / nsPerMs;
  return { sequence: seq, storedAtMs, headers };
}
