import { types } from 'node:util';

import { setImmediate, systemClock } from '../util/clock.js';
import type { Clock } from '../util/clock.js';
import type { OutboxCallQueue } from './outbox-call-queue.js';
import { withStoreTimeout } from './store-timeout.js';
import type { StoreTimeout } from './store-timeout.js';

/**
 * Runs `work`, and then waits for the outbox calls on `tx` that it has not awaited, as an aggregate of @nestjs/cqrs 11 cannot.
 * Rejects if such a call fails. A call that fails while `work` is running does not count, since `work` may have caught its error.
 * @throws StoreTimeoutError (STAN_STORE_TIMEOUT) if a call hangs
 */
export async function withOutboxCalls<Tx, T>(
  tx: Tx,
  work: (tx: Tx) => Promise<T>,
  clock: Clock = systemClock,
): Promise<T> {
  const key = resolveTransaction(tx);
  if (key === undefined) return work(tx);
  const scope: Scope = { calls: new Map(), hasReturned: false };
  const scopes = scopesByTransaction.get(key) ?? new Set();
  scopesByTransaction.set(key, scopes.add(scope));
  try {
    const result = await work(tx);
    scope.hasReturned = true;
    if (scope.calls.size > 0) await withStoreTimeout((timeout) => drain(scope, timeout), { clock });
    return result;
  } finally {
    scopes.delete(scope);
  }
}

/** Makes the store's transaction `tx` wait for `call`. Has no effect on a transaction that the app has opened itself. */
export function trackOutboxCall(tx: unknown, call: Promise<unknown>, queue: OutboxCallQueue): void {
  const key = resolveTransaction(tx);
  if (key === undefined) return;
  for (const scope of scopesByTransaction.get(key) ?? []) {
    scope.calls.set(call, queue);
    const onFailure = (): void => {
      if (scope.hasReturned || !scope.calls.has(call)) return;
      // The rest of the queue is about to fail with the same error, which `Promise.all()` does not wait for.
      for (const [other, otherQueue] of scope.calls) if (otherQueue === queue) scope.calls.delete(other);
    };
    call.then(() => scope.calls.delete(call), onFailure);
  }
}

/**
 * Returns the same object for all handles of a transaction. An injected `EntityManager` of MikroORM, and the proxy from
 * `@InjectTransaction()` of nestjs-cls, stand for the transaction of the current async context.
 */
export function resolveTransaction(tx: unknown): object | undefined {
  if (Object(tx) !== tx) return undefined;
  const handle = tx as { getTransactionContext?(): unknown };
  try {
    // That proxy binds each method to its target.
    const resolved = handle.getTransactionContext?.() ?? (types.isProxy(handle) ? handle.valueOf() : handle);
    return Object(resolved) === resolved ? resolved : handle;
  } catch {
    // A strict mock throws.
    return handle;
  }
}

async function drain({ calls }: Scope, { step }: StoreTimeout): Promise<void> {
  for (const call of calls.keys()) {
    await step(call);
    // Lets a loop that awaits each call begin its next one.
    if (calls.size === 0) await new Promise((resolve) => setImmediate(resolve));
  }
}

interface Scope {
  /** Calls that are pending, or have failed after the work returned. */
  readonly calls: Map<Promise<unknown>, OutboxCallQueue>;
  hasReturned: boolean;
}

/** A transaction has several scopes if it runs a handler, or if a nested `transaction()` joins it. */
const scopesByTransaction = new WeakMap<object, Set<Scope>>();
