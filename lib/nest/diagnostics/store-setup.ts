import { isError } from '../../core/errors/describe.js';
import type { StanEventStore } from '../../core/store/event-store.js';
import type { CheckedHandlers } from '../handlers/check-handlers.js';
import { takesOnlyPayload } from '../patches/parameters.js';

/**
 * Logs the warning of a store once, although a server and an outbox may share it. The results of the store's hooks
 * are checked, since a deep mock returns further mocks.
 * @throws UnsafeAdapterError (STAN_UNSAFE_ADAPTER)
 */
export function checkStoreSetup(store: StanEventStore | undefined, warn: (text: string) => void): void {
  const error = store?.getSetupError?.();
  if (isError(error)) throw error;
  if (store === undefined || checked.has(store)) return;
  checked.add(store);
  const warning = store.getSetupWarning?.();
  if (typeof warning === 'string') warn(warning);
}

/** @throws StoreSchemaError (STAN_STORE_SCHEMA) if the prepared store cannot serve a handler with `version` */
export function assertVersionSetup({ store, transactional }: CheckedHandlers): void {
  if (transactional.every(({ options }) => options.version === undefined)) return;
  const error = store?.getVersionSetupError?.();
  if (isError(error)) throw error;
}

/** Returns a warning if handlers have no way to write in their transaction. */
export function checkImplicitTransaction({ store, transactional }: CheckedHandlers): string | undefined {
  const names = transactional.filter(({ callback }) => takesOnlyPayload(callback)).map(({ name }) => name);
  const advice = names.length === 0 ? undefined : store?.getImplicitTransactionWarning?.();
  if (typeof advice !== 'string') return undefined;
  const handlers = names.length === 1 ? `${names[0]} takes` : `${names[0]} and ${names.length - 1} more take`;
  return `${handlers} neither @StanTransaction() nor @Ctx(), so writes miss the transaction, and a retry repeats them: ${advice}`;
}

const checked = new WeakSet<object>();
