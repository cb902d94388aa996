import pLimit from 'p-limit';
import type { LimitFunction } from 'p-limit';

import type { ConnectionPool } from './pools.js';
import { transactionContext } from './transaction-context.js';

/**
 * Makes transactions wait here instead of in the pool, and leaves one connection free. The outbox relay then does not queue behind
 * a backlog, and handlers that also query the pool directly do not deadlock.
 */
export class SpareConnection {
  /** For a pool of unknown size: one transaction more than have ever run at once, so at most one waits in the pool. */
  private readonly learnedLimit = pLimit(defaultPoolSize);
  private running = 0;

  constructor(private readonly getPool: () => ConnectionPool | undefined) {
    spares.set(getPool, this);
  }

  get limit(): number {
    const pool = this.getPool();
    return (pool === undefined ? this.learnedLimit : getLimit(pool)).concurrency;
  }

  /** @param begin - runs its argument in a new transaction */
  run<Tx, T>(begin: (work: (tx: Tx) => Promise<T>) => Promise<T>, work: (tx: Tx) => Promise<T>): Promise<T> {
    // A transaction that a handler opens must not wait for the slot that its parent holds, so it takes the spare connection.
    // One from elsewhere must leave that free, and only the async context distinguishes them.
    if (transactionContext.getStore() !== undefined) return begin(work);
    const pool = this.getPool();
    if (pool !== undefined) return getLimit(pool)(() => transactionContext.run({}, begin, work));
    const counted = (tx: Tx): Promise<T> => this.count(() => transactionContext.run({}, work, tx));
    return this.learnedLimit(() => transactionContext.run({}, begin, counted));
  }

  private async count<T>(work: () => Promise<T>): Promise<T> {
    this.running += 1;
    if (this.running >= this.learnedLimit.concurrency) this.learnedLimit.concurrency = this.running + 1;
    try {
      return await work();
    } finally {
      this.running -= 1;
    }
  }
}

/** How many transactions the adapter with this pool runs at once. A custom adapter has no known limit. */
export function getMaxTransactions(getPool: object): number {
  return spares.get(getPool)?.limit ?? Infinity;
}

/** Lets the transaction that `begin` starts go straight to the pool. */
export function withoutQueueing<T>(begin: () => Promise<T>): Promise<T> {
  return transactionContext.run({}, begin);
}

function getLimit({ identity, size }: ConnectionPool): LimitFunction {
  return limits.getOrInsertComputed(identity, () => pLimit(Math.max(1, Math.ceil(size) - 1)));
}

const defaultPoolSize = 10;

/** Several stores may share a pool. */
const limits = new WeakMap<object, LimitFunction>();

const spares = new WeakMap<object, SpareConnection>();
