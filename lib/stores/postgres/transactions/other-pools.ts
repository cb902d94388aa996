import { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';

import { bindCallback } from './transaction-context.js';
import { WatchedClient } from './watched-client.js';

/**
 * Watches the clients of pg that belong to no adapter's pool. pg has no hook for that, so this wraps two methods in each loaded copy
 * of it: an ORM may have its own. The transaction's client and pool reveal a copy that is part of a bundle.
 * @param store - only its first call has an effect, since the search reads the whole module cache
 */
export function watchOtherPools(store: object, ownClient: unknown, ownPool: unknown): void {
  if (stores.has(store)) return;
  stores.add(store);
  watchCopy(ownClient, ownPool);
  for (const pg of listLoadedCopies()) watchCopy(pg?.Client?.prototype, pg?.Pool?.prototype);
}

function watchCopy(anyClient: unknown, anyPool: unknown): void {
  const client = findBasePrototype(anyClient);
  const pool = findBasePrototype(anyPool);
  if (client === undefined || pool === undefined || patched.has(client)) return;
  patched.add(client);
  const { query } = client;
  client.query = function (...args) {
    return WatchedClient.sendIfAllowed(this, args, (checked) => query.apply(this, checked));
  };
  // Otherwise a statement that waits for a connection would count as that of the handler which releases one.
  const { connect } = pool;
  pool.connect = function (...args) {
    return connect.apply(this, bindCallback(args));
  };
}

/** pg is CommonJS, so the module cache lists it even if the app imports it. */
function listLoadedCopies(): (Pg | undefined)[] {
  try {
    const { cache } = createRequire(import.meta.url);
    const files = Object.keys(cache).filter((file) => /[\\/]pg[\\/]lib[\\/]index\.js$/.test(file));
    return files.map((file) => cache[file]?.exports as Pg | undefined);
  } catch {
    // A CommonJS bundle has no `import.meta.url`.
    return [];
  }
}

/** pg's `Client` and `Pool` extend `EventEmitter` directly. An app may use a subclass of either, and a test a mock. */
function findBasePrototype(value: unknown): PgPrototype | undefined {
  if (!(value instanceof EventEmitter)) return undefined;
  const parent = Reflect.getPrototypeOf(value);
  if (parent !== EventEmitter.prototype) return findBasePrototype(parent);
  const isPg = ['constructor', 'query', 'connect'].every((name) => Object.hasOwn(value, name));
  return isPg ? (value as unknown as PgPrototype) : undefined;
}

const stores = new WeakSet<object>();
const patched = new WeakSet<object>();

type Pg = Partial<Record<'Client' | 'Pool', { readonly prototype?: unknown }>>;

type PgPrototype = Record<'query' | 'connect', (this: object, ...args: unknown[]) => unknown>;
