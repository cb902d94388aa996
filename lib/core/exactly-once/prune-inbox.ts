import type { StanEventStore } from '../store/event-store.js';
import { getRunRetentionMs } from '../store/retention.js';
import type { GatedHandler } from './gated-handler.js';
import { getInboxConsumer } from './inbox-gate.js';
import { getRunsConsumer } from './run-count.js';

/** Deletes the expired ids and run counts of these handlers. The store removes a batch at a time, so that no transaction takes long. */
export async function pruneInbox(
  store: StanEventStore,
  handlers: readonly GatedHandler[],
  isStopped: () => boolean,
): Promise<void> {
  const now = Date.now();
  const ofRuns = handlers.map(getRunsConsumer);
  while (!isStopped() && ((await store.pruneRuns?.(now - getRunRetentionMs(store), ofRuns)) ?? 0) > 0);
  if (store.retentionMs === Infinity) return;
  const ofIds = handlers.flatMap((handler) => {
    const { inbox } = handler.options;
    return inbox === undefined ? [] : getInboxConsumer(handler, inbox);
  });
  while (!isStopped() && (await store.prune(now - store.retentionMs, ofIds)) > 0);
}
