import { AsyncLocalStorage } from 'node:async_hooks';

/**
 * Runs a transaction once another connection of its pool is free, too. A handler that also writes over the pool needs a second
 * connection: if all were in transactions, such handlers would wait for each other for ever.
 */
export function withSpareConnection<T>(pool: unknown, transaction: () => Promise<T>): Promise<T> {
  const max = (pool as PoolLike | undefined)?.options?.max;
  if (typeof max !== 'number' || max < minPoolSize) return transaction();
  const places = placesOf.get(pool as PoolLike) ?? new Places(max - 1);
  placesOf.set(pool as PoolLike, places);
  return places.run(transaction);
}

/** In a smaller pool a connection less would have a slow handler hold up all others. */
const minPoolSize = 4;

/** The part of a pool of pg that says how many connections it may have. */
interface PoolLike {
  readonly options?: { readonly max?: unknown };
}

/** An app may give one pool to several stores. */
const placesOf = new WeakMap<PoolLike, Places>();

const isInside = new AsyncLocalStorage<true>();

class Places {
  private readonly waiting: (() => void)[] = [];

  constructor(private free: number) {}

  async run<T>(work: () => Promise<T>): Promise<T> {
    // A transaction within another one has to get through, since its place is free only after it.
    if (isInside.getStore() === true) return work();
    if (this.free > 0) this.free -= 1;
    else await new Promise<void>((resolve) => this.waiting.push(resolve));
    try {
      return await isInside.run(true, work);
    } finally {
      const next = this.waiting.shift();
      if (next === undefined) this.free += 1;
      else next();
    }
  }
}
