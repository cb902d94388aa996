import type { StanEventStore } from '../../core/store/event-store.js';

/** Logs the warning of a store once, although a server and an outbox may share it. */
export function checkStoreSetup(store: StanEventStore | undefined, warn: (text: string) => void): void {
  if (store === undefined || checked.has(store)) return;
  checked.add(store);
  const warning = store.getSetupWarning?.();
  if (warning !== undefined) warn(warning);
}

const checked = new WeakSet<object>();
