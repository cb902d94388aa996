import type { TransactionTracker } from '../transaction-tracker.js';
import { createAdapter, readPoolOption } from './adapter.js';
import type { SqlRow, StanSql } from './adapter.js';
import { instrumentKyselyConnection } from './kysely-without-pool.js';
import { transact } from './transact.js';

/**
 * Adapter for `Kysely` on Postgres. Handlers get a Kysely `Transaction`.
 *
 * `pool` is the pg `Pool` of the dialect, which Kysely does not expose. With it the store keeps a connection free, closes those in
 * doubt, and adds the `error` listener without which the process crashes when Postgres closes an idle connection.
 * @publicApi
 */
export function fromKysely<Tx extends KyselyTransactionLike>(
  db: KyselyLike<Tx>,
  options: { readonly pool: object },
): StanSql<Tx>;
/**
 * @deprecated Pass the dialect's pg `Pool`: `fromKysely(db, { pool })`. Without it no connection is closed when in
 * doubt, and a Postgres restart can crash the process.
 * @publicApi
 */
export function fromKysely<Tx extends KyselyTransactionLike>(
  db: KyselyLike<Tx>,
  options?: { readonly pool?: object },
): StanSql<Tx>;
export function fromKysely<Tx extends KyselyTransactionLike>(
  db: KyselyLike<Tx>,
  options: { readonly pool?: object } = {},
): StanSql<Tx> {
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const { rows } = await tx.executeQuery(kyselyQuery(text, values) as never);
    return rows as readonly SqlRow[];
  };
  const begin = <T>(steps: (tx: Tx) => Promise<T>, tracker: TransactionTracker): Promise<T> =>
    db
      .transaction()
      .setIsolationLevel('read committed')
      .execute(async (tx) => {
        if (options.pool === undefined) await instrumentKyselyConnection(tx, tracker);
        return steps(tx);
      });
  return createAdapter<Tx>(readPoolOption(options.pool, 'fromKysely()'), {
    transaction: (work) => transact({ begin, query }, work),
    query,
  });
}

/** The shape of Kysely's `CompiledQuery.raw()`. */
function kyselyQuery(sql: string, values: readonly unknown[]): object {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
  return { sql, parameters: [...values], query, queryId: { queryId: 'nestjs-stan' } };
}

/** The part of a Kysely transaction that `fromKysely()` needs. @publicApi */
export interface KyselyTransactionLike {
  executeQuery(query: never): Promise<{ rows: readonly unknown[] }>;
}

/** The part of a Kysely instance that `fromKysely()` needs. @publicApi */
export interface KyselyLike<Tx extends KyselyTransactionLike> {
  transaction(): {
    setIsolationLevel(level: 'read committed'): { execute<T>(work: (tx: Tx) => Promise<T>): Promise<T> };
  };
}
