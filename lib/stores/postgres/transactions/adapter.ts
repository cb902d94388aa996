import { InvalidOptionError } from '../../../core/errors/options.js';
import type { TransactionLimit } from '../../../core/store/event-store.js';
import { instrumentPgPool } from './instrument-pool.js';
import { registerPool, wrapPgPool } from './pools.js';
import type { PoolGetter } from './pools.js';
import type { SqlRow } from '../rows.js';
import { SpareConnection } from './spare-connection.js';

// The adapters' types are structural, so none of the packages is imported and the app chooses the versions.

/**
 * A Postgres adapter: runs transactions and statements through the app's database library.
 * @publicApi
 */
export interface StanSql<Tx> {
  /** Runs `work` in one transaction, at the app's isolation level. If `work` rejects, rolls back and rejects with the same error. */
  transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T>;
  /**
   * Runs one statement with the placeholders `$1`, `$2` …, and returns its rows (for a write, those of `RETURNING`).
   */
  query(tx: Tx, text: string, values: readonly unknown[]): Promise<readonly SqlRow[]>;
  /** The library's own time limit for a transaction, if it has one. */
  readonly limit?: TransactionLimit;
}

/** The options of an adapter that normally finds its library's pool by itself. @publicApi */
export interface PoolOption {
  /** The pg `Pool` on which the library runs. Only needed if the start warns that the store cannot see it. */
  readonly pool?: object;
}

export type { SqlRow };

/** Completes an adapter with what the store does about its pool. */
export function createAdapter<Tx>(getPool: PoolGetter, sql: StanSql<Tx>): StanSql<Tx> {
  const spare = new SpareConnection(getPool);
  const transaction: StanSql<Tx>['transaction'] = (work) => {
    const run = () => spare.run((steps) => sql.transaction(steps), work);
    return getPool.load?.()?.then(run) ?? run();
  };
  return registerPool({ ...sql, transaction }, getPool);
}

/**
 * Returns the getter of an adapter's pool, which warns while the pool is unknown.
 * @param given - the option `pool`
 * @param findPool - asks the library instead
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function readPoolOption(given: unknown, owner: string, findPool: PoolGetter = () => undefined): PoolGetter {
  const warning =
    `${owner} has no option pool, so the store cannot see its connections: a statement that is not awaited may break a ` +
    'transaction unnoticed, a write outside of it may commit, a connection may be reused with its transaction open after ' +
    'query_timeout, and none is kept free for the outbox relay. If the library runs on a pg Pool, pass it as { pool }';
  if (given === undefined)
    return Object.assign(findPool, { getWarning: () => (findPool() === undefined ? warning : undefined) });
  const pool = wrapPgPool(given);
  if (pool === undefined) throw new InvalidOptionError('pool', 'a Pool of pg', given, { owner });
  instrumentPgPool(given);
  return () => pool;
}
