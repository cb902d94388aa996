import type { AsyncLocalStorage } from 'node:async_hooks';

import { storeContext } from '../../../core/store/transaction-context.js';
import type { WriteWatch } from './write-watch.js';
import type { TransactionTracker } from './transaction-tracker.js';

/** Set within a transaction of the store. */
export const transactionContext = storeContext as AsyncLocalStorage<TransactionScope | undefined>;

interface TransactionScope {
  /** Missing while the transaction waits for its adapter. */
  readonly tracker?: TransactionTracker;
  /** Set within a handler, and within the transactions that it opens. */
  readonly watch?: WriteWatch | undefined;
  /** Set within `withoutTransaction()` of a `TransactionHost`, which is the app's way to record that a run has failed. */
  readonly isWithoutTransaction?: boolean;
}

/** The watch that applies to the statements of the current async context, if any. */
export function getActiveWatch(): WriteWatch | undefined {
  const scope = transactionContext.getStore();
  if (scope?.watch === undefined) return undefined;
  const { watch } = scope;
  return watch.isRunning || (watch.isResumed && scope.isWithoutTransaction !== true) ? watch : undefined;
}

/**
 * pg calls a callback in the async context of the code that released or opened the connection, which may be an unrelated handler.
 * This gives the callback its caller's `transactionContext`, and leaves all other contexts as they are.
 */
export function bindCallback(args: unknown[]): unknown[] {
  const callback = args.at(-1);
  if (typeof callback !== 'function') return args;
  const scope = transactionContext.getStore();
  return args.with(-1, function (this: unknown, ...outcome: unknown[]): unknown {
    return transactionContext.run(scope, () => callback.apply(this, outcome) as unknown);
  });
}
