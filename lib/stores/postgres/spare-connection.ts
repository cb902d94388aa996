import { AsyncLocalStorage } from 'node:async_hooks';
import pLimit from 'p-limit';
import type { LimitFunction } from 'p-limit';

/**
 * Runs a transaction, leaving one connection of its pool free. A handler that also queries the pool directly needs a second
 * connection, so such handlers would deadlock if every connection were in a transaction.
 */
export function withSpareConnection<T>(pool: unknown, transaction: () => Promise<T>): Promise<T> {
  const max = (pool as PoolLike | undefined)?.options?.max;
  // A nested transaction must not wait for the slot that its parent holds.
  if (typeof max !== 'number' || !(max >= minPoolSize) || isInside.getStore() === true) return transaction();
  const limit = limits.get(pool as PoolLike) ?? pLimit(Math.ceil(max) - 1);
  limits.set(pool as PoolLike, limit);
  return limit(() => isInside.run(true, transaction));
}

/** In a smaller pool, reserving a connection would let one slow handler block all others. */
const minPoolSize = 4;

interface PoolLike {
  readonly options?: { readonly max?: unknown };
}

/** Several stores may share a pool. */
const limits = new WeakMap<PoolLike, LimitFunction>();

const isInside = new AsyncLocalStorage<true>();
