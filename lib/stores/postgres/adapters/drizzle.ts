import { guardPgPool, isEmitter } from '../pool-guards.js';
import { wrapPgPool } from '../pools.js';
import { withScopedClient } from '../scoped-client.js';
import { createAdapter } from './adapter.js';
import type { SqlRow, StanSql } from './adapter.js';
import { transact } from './transact.js';

/**
 * Adapter for a Drizzle Postgres database. Handlers get a Drizzle transaction.
 *
 * Use `drizzle-orm/node-postgres`: postgres.js 3.4 crashes the process if a connection is lost during a transaction.
 * @publicApi
 */
export function fromDrizzle<Tx extends DrizzleTransactionLike>(db: DrizzleDatabaseLike<Tx>): StanSql<Tx> {
  guardPgPool(db.$client);
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const result = await tx.execute(drizzleQuery(text, values) as never);
    return (Array.isArray(result) ? result : (result as { rows: unknown }).rows) as readonly SqlRow[];
  };
  return createAdapter<Tx>(() => wrapPgPool(db.$client), {
    transaction: (work) => transact((steps) => runInDrizzle(db, steps), work, query),
    query,
  });
}

/**
 * Drizzle never releases a connection whose BEGIN has failed. So it gets a view of the database whose pool remembers that
 * connection, which is then closed here.
 */
async function runInDrizzle<Tx extends DrizzleTransactionLike, T>(
  database: DrizzleDatabaseLike<Tx>,
  steps: (tx: Tx) => Promise<T>,
): Promise<T> {
  // With `withReplicas()`, transactions run on `$primary`.
  const db = (database as { readonly $primary?: DrizzleDatabaseLike<Tx> }).$primary ?? database;
  const pool = db.$client as { connect(): Promise<{ release: (error: unknown) => void }> };
  const { session } = db as { readonly session?: { readonly client?: unknown } };
  let release: ((error: unknown) => void) | undefined;
  const connect = async (): Promise<unknown> => {
    const client = await pool.connect();
    ({ release } = client);
    return client;
  };
  const hasPool = session?.client === pool && wrapPgPool(pool) !== undefined;
  const view = hasPool ? extend(db, { session: extend(session, { client: extend(pool, { connect }) }) }) : db;
  const run = (tx: Tx): Promise<T> => {
    release = undefined;
    return scopeDrizzleClient(tx, pool, steps);
  };
  try {
    return await view.transaction(run, { isolationLevel: 'read committed' });
  } catch (error) {
    try {
      release?.(error);
    } catch {
      // This version of Drizzle has released the connection itself.
    }
    throw error;
  }
}

function extend<Base extends object>(base: Base, members: object): Base {
  return Object.create(base, Object.getOwnPropertyDescriptors(members)) as Base;
}

/** Over a pg pool, a Drizzle transaction keeps its client in `session.client`. */
async function scopeDrizzleClient<Tx, T>(tx: Tx, pool: unknown, steps: (tx: Tx) => Promise<T>): Promise<T> {
  const { session } = tx as { readonly session?: { client?: unknown } };
  const client = session?.client;
  if (session === undefined || !isEmitter(client) || !isEmitter(pool)) return steps(tx);
  return withScopedClient(client, pool, (scoped) => {
    session.client = scoped;
    return steps(tx);
  });
}

/** The minimal object that Drizzle accepts as a query. */
function drizzleQuery(text: string, values: readonly unknown[]): object {
  const statement = { toQuery: () => ({ sql: text, params: [...values] }), getSQL: () => statement };
  return statement;
}

/** @publicApi */
export interface DrizzleTransactionLike {
  execute(query: never): PromiseLike<unknown>;
}

/** @publicApi */
export interface DrizzleDatabaseLike<Tx extends DrizzleTransactionLike> {
  /** The underlying pool or client. */
  readonly $client?: unknown;
  transaction<T>(work: (tx: Tx) => Promise<T>, config: { isolationLevel: 'read committed' }): Promise<T>;
}
