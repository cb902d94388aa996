import { createRequire } from 'node:module';
import { join } from 'node:path';

import { bindCallback } from './transaction-context.js';
import { WatchedClient } from './watched-client.js';

/** Watches the clients of pg that belong to no adapter's pool. pg has no hook for that, so this wraps two methods. Idempotent. */
export function watchOtherPools(): void {
  if (isWatching) return;
  isWatching = true;
  for (const { Client, Pool } of findPg()) {
    const { query } = Client.prototype;
    Client.prototype.query = function (...args) {
      return WatchedClient.sendIfAllowed(this, args, (checked) => query.apply(this, checked));
    };
    // Otherwise a statement that waits for a connection would count as that of the handler which releases one.
    const pool = Reflect.getPrototypeOf(Pool.prototype) as { connect: Method };
    const { connect } = pool;
    pool.connect = function (...args) {
      return connect.apply(this, bindCallback(args));
    };
  }
}

/** Not imported, so that a bundler does not look for the package in apps that lack it. */
function findPg(): Set<Pg> {
  const found = new Set<Pg>();
  for (const from of [import.meta.url, join(process.cwd(), 'package.json')]) {
    try {
      const pg = createRequire(from)('pg') as Pg;
      // A test's mock of the package has neither.
      if ('query' in pg.Client.prototype && 'connect' in (Reflect.getPrototypeOf(pg.Pool.prototype) ?? {}))
        found.add(pg);
    } catch {
      // It is not installed there.
    }
  }
  return found;
}

let isWatching = false;

type Method = (this: object, ...args: unknown[]) => unknown;

interface Pg {
  readonly Client: { readonly prototype: { query: Method } };
  /** A subclass of pg-pool's class. */
  readonly Pool: { readonly prototype: object };
}
