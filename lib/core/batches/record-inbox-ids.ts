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
  if (store.recordInboxMany !== undefined) return store.recordInboxMany(tx, consumer, sorted, now);
  const newIds: string[] = [];
  for (const id of sorted) if (await store.recordInbox(tx, consumer, id, now)) newIds.push(id);
  return newIds;
}
