import { getInboxConsumer } from '../../core/exactly-once/inbox-gate.js';
import type { StanEventStore } from '../../core/store/event-store.js';
import { startTimeoutMs, withStoreTimeout } from '../../core/store/store-timeout.js';
import type { CheckedHandlers } from './check-handlers.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/**
 * The handlers with a `podName` that record their events under the service's name. Releases differ in which name they used,
 * so such a handler continues its existing records. Otherwise it uses the pod's name, which lets pods share a database.
 * @throws StoreTimeoutError (STAN_STORE_TIMEOUT), or the error of the store
 */
export async function findHandlersWithServiceRecords({
  transactional,
  store,
}: CheckedHandlers): Promise<ReadonlySet<SubscribableHandler>> {
  const found = new Set<SubscribableHandler>();
  if (store === undefined) return found;
  const taken = new Set(
    transactional.flatMap((handler) =>
      handler.podName === undefined ? getScope(handler, handler.service).join() : [],
    ),
  );
  for (const handler of transactional) {
    const { service, podName } = handler;
    if (podName === undefined || taken.has(getScope(handler, service).join())) continue;
    if (await withStoreTimeout(() => hasOnlyServiceRecords(store, handler, podName), { timeoutMs: startTimeoutMs }))
      found.add(handler);
  }
  return found;
}

async function hasOnlyServiceRecords(
  store: StanEventStore,
  handler: SubscribableHandler,
  podName: string,
): Promise<boolean> {
  if (store.hasRecords === undefined) return true;
  if (await store.hasRecords(...getScope(handler, podName))) return false;
  return store.hasRecords(...getScope(handler, handler.service));
}

function getScope({ subject, options }: SubscribableHandler, service: string): [consumer: string, stream?: string] {
  const { inbox, version } = options;
  if (version !== undefined) return [service, version.stream];
  return [inbox === undefined ? service : getInboxConsumer({ service, subject }, inbox)];
}
