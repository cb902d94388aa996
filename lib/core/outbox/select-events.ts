import type { OutboxQuery } from '../store/outbox-store.js';

/**
 * Applies the rules of `OutboxRound.read()` for a store that cannot express them in a query.
 * @param candidates - all ready and refused events, in order
 * @param signal - ends the scan
 */
export async function selectEvents<Candidate extends OutboxCandidate>(
  candidates: Iterable<Candidate> | AsyncIterable<Candidate>,
  { limit, maxBytes, exceptRefs, exceptSubjects, exceptKeys }: OutboxQuery,
  signal?: AbortSignal,
): Promise<Candidate[]> {
  const [inMemory, stalled] = [new Set(exceptRefs), new Set(exceptSubjects)];
  const blockedKeys = new Set(exceptKeys);
  const selected: Candidate[] = [];
  let bytes = 0;
  for await (const candidate of candidates) {
    signal?.throwIfAborted();
    const { ref, subject, key, dueAtMs, refusals } = candidate;
    if (key !== null && blockedKeys.has(key)) continue;
    const isStalled = stalled.has(subject);
    if (key !== null && (isStalled || refusals > 0)) blockedKeys.add(key);
    if (isStalled || dueAtMs !== null || inMemory.has(ref)) continue;
    selected.push(candidate);
    bytes += candidate.bytes;
    if (selected.length >= limit || bytes >= maxBytes) break;
  }
  return selected;
}

export interface OutboxCandidate {
  readonly ref: string;
  readonly subject: string;
  readonly key: string | null;
  /** Null if the event is ready. */
  readonly dueAtMs: number | null;
  readonly refusals: number;
  /** Size of the payload. */
  readonly bytes: number;
}
