import type { TransactionTracker } from './transaction-tracker.js';

/**
 * Returns a view of a pg client that is bound to one transaction, for libraries whose `tx` outlives it. A handler that
 * forgets an `await` may query after the end, and that query must not run in the connection's next transaction.
 * @param members - replace those of the client
 */
export function scopeClient<Client extends object>(
  client: Client,
  tracker: TransactionTracker,
  pool: unknown,
  members: Readonly<Record<string, unknown>> = {},
): Client {
  tracker.attach({ client, pool, query: (args) => (client as Queryable).query(...args) });
  const initial: Record<PropertyKey, unknown> = { ...members, query: (...args: unknown[]) => tracker.send(args) };
  // A handler may wrap `query`. The wrapper stays on the proxy: on the client it would call itself, and outlive the transaction.
  const own = { ...initial };
  return new Proxy(client, {
    get: (target, name) => Reflect.get(Object.hasOwn(own, name) ? own : target, name) as unknown,
    set: (target, name, value) => Reflect.set(Object.hasOwn(own, name) ? own : target, name, value),
    deleteProperty: (target, name) =>
      Object.hasOwn(own, name) ? Reflect.set(own, name, initial[name]) : Reflect.deleteProperty(target, name),
  });
}

interface Queryable {
  query(...args: unknown[]): unknown;
}
