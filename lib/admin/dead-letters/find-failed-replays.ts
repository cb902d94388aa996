import type { IndexEntry } from './entry-table.js';

/**
 * The entries whose replay to the subject `to` has failed. A replay has failed if its event got another dead letter after
 * the replay began, and each such dead letter stands for one replay. The position of the marker proves nothing, since a
 * handler can fail before the marker is stored.
 */
export function findFailedReplays(entries: readonly IndexEntry[], to: string): Set<IndexEntry> {
  const byEvent = Map.groupBy(entries, toEventKey);
  const newestFirst = entries.filter(({ done }) => done?.to === to).sort((a, b) => getStart(b) - getStart(a));
  const failed = new Set<IndexEntry>();
  for (const entry of newestFirst) {
    const ofEvent = byEvent.get(toEventKey(entry)) ?? [];
    if ((ofEvent.at(-1)?.sequence ?? 0) <= getStart(entry)) continue;
    ofEvent.pop();
    failed.add(entry);
  }
  return failed;
}

function toEventKey({ service, subject, eventSequence }: IndexEntry): string {
  return [service, subject, eventSequence].join();
}

/** The last sequence that is known to have existed before the replay. */
function getStart({ sequence, done }: IndexEntry): number {
  return Math.max(sequence, done?.after ?? 0);
}
