import type { StanEventStore } from '../store/event-store.js';

/** Records distinct ids in any store, with or without `recordInboxMany()`. Resolves with the ids that were new. */
export async function recordInboxIds(
  store: StanEventStore,
  tx: unknown,
  consumer: string,
  ids: Iterable<string>,
): Promise<string[]> {
  // Two instances that lock the same ids in different orders would deadlock.
  const sorted = [...ids].sort();
  const now = Date.now();
  const newIds: string[] = [];
  if (store.recordInboxMany === undefined) {
    for (const id of sorted) if (await store.recordInbox(tx, consumer, id, now)) newIds.push(id);
    return newIds;
  }
  for (let from = 0; from < sorted.length; from += maxIdsPerCall)
    newIds.push(...(await store.recordInboxMany(tx, consumer, sorted.slice(from, from + maxIdsPerCall), now)));
  return newIds;
}

/** What `recordInboxMany()` must take. A full batch has more if its events are delayed or copied. */
const maxIdsPerCall = 1_000;
