import { nsPerMs } from '../../core/util/clock.js';
import { decodeHeaders, unlessMissing } from './connection/jetstream-api.js';
import type { EventSelector, JetStreamApi } from './connection/jetstream-api.js';
import { readStanTimestampNs } from './nats-headers.js';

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
  // A stream that has never held an event reports 0 as its first sequence, and no consumer can start there.
  let [next, end] = [Math.max(1, from), to + 1];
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
  const timestampNs = readStanTimestampNs(headers);
  const storedAtMs = timestampNs === undefined ? Date.parse(time) : timestampNs / nsPerMs;
  return { sequence: seq, storedAtMs, headers };
}
