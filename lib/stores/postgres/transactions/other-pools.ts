import { EventEmitter } from 'node:events';

import { bindCallback } from './transaction-context.js';
import { WatchedClient } from './watched-client.js';

/**
 * Watches the clients of pg that belong to no adapter's pool. pg has no hook for that, so this wraps two methods on the classes of
 * the transaction's own client and pool. Idempotent.
 */
export function watchOtherPools(ownClient: unknown, ownPool: unknown): void {
  const client = findBasePrototype(ownClient);
  const pool = findBasePrototype(ownPool);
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

/** pg's `Client` and `Pool` extend `EventEmitter` directly. An app may use a subclass of either, and a test a mock. */
function findBasePrototype(instance: unknown): PgPrototype | undefined {
  if (!(instance instanceof EventEmitter)) return undefined;
  const prototype = Reflect.getPrototypeOf(instance);
  if (Object.getPrototypeOf(prototype) !== EventEmitter.prototype) return findBasePrototype(prototype);
  return prototype !== null && 'query' in prototype && 'connect' in prototype ? (prototype as PgPrototype) : undefined;
}

const patched = new WeakSet<object>();

type PgPrototype = Record<'query' | 'connect', (this: object, ...args: unknown[]) => unknown>;
