import type { StartAt } from '../../../core/options/subscription.js';
import { firstWhere } from '../find-event.js';
import type { JetStreamApi, StreamConfig } from '../connection/jetstream-api.js';
import { copiedToKey, stageKey } from '../streams/jetstream-streams.js';

/**
 * The stream and sequence from which an event was sourced. Source: nats-server 2.15.2 server/stream.go
 * (genSourceHeader).
 */
export const sourceHeader = /^Nats-Stream-Source: ([^\s:]+)\S* (\d+)/m;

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
  const next = await search(state.first_seq, copiedTo);
  return { sequence: next <= copiedTo ? next : await search(next, state.last_seq) };
}
