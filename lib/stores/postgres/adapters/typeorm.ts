import { setImmediate } from '../../../core/util/clock.js';
import type { TransactionTracker } from '../transaction-tracker.js';
import { DatabaseError, serializationFailure } from '../database-error.js';
import { instrumentPgPool } from '../instrument-pool.js';
import { wrapPgPool } from '../pools.js';
import { createAdapter, readPoolOption } from './adapter.js';
import type { PoolOption, SqlRow, StanSql } from './adapter.js';
import { transact } from './transact.js';

/**
 * Adapter for a TypeORM `DataSource`. Handlers get an `EntityManager` as their transaction.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 * @publicApi
 */
export function fromTypeOrm<Manager extends TypeOrmManagerLike>(
  dataSource: TypeOrmDataSourceLike<Manager>,
  options: PoolOption = {},
): StanSql<Manager> {
  const query = async (manager: Manager, text: string, values: readonly unknown[]) =>
    toTypeOrmRows(await manager.query(text, [...values]));
  const source = dataSource as unknown as Pick<StanSql<Manager>, 'transaction'> & {
    isInitialized?: boolean;
    options?: { isolationLevel?: string };
  };
  // The pool exists only after the data source has been initialized.
  const findPool = readPoolOption(options.pool, 'fromTypeOrm()', () => {
    const pool = (dataSource as { readonly driver?: { readonly master?: unknown } }).driver?.master;
    instrumentPgPool(pool);
    return wrapPgPool(pool);
  });
  const getPool = Object.assign(() => findPool(), {
    getWarning: () => (source.isInitialized === false ? undefined : findPool.getWarning?.()),
  });
  // TypeORM sets the isolation level with a statement of its own. That is left out while every connection has it as its default.
  let isDefault: boolean | undefined;
  const transaction: StanSql<Manager>['transaction'] = (work) => {
    const usesDefault = isDefault === true && getPool() !== undefined && source.options?.isolationLevel === undefined;
    const begin: typeof source.transaction = (steps) =>
      usesDefault ? source.transaction(steps) : dataSource.transaction('READ COMMITTED', steps);
    const check = async (manager: Manager, tracker: TransactionTracker): Promise<void> => {
      if ((await readDefaultIsolation(manager, tracker)) === 'read committed') return void (isDefault ??= true);
      isDefault = false;
      // As a conflict, an event's transaction is repeated at once.
      if (usesDefault)
        throw new DatabaseError('default_transaction_isolation has changed; try again', serializationFailure);
    };
    return transact({ begin, query, check }, work);
  };
  return createAdapter(getPool, { transaction, query, configuredIsolation: source.options?.isolationLevel });
}

/**
 * Takes the level that came with the store's record, unless a statement has failed or is still running. The round trip of SHOW
 * then reveals an aborted transaction, and lets the running statement's successor precede the COMMIT.
 */
async function readDefaultIsolation(manager: TypeOrmManagerLike, tracker: TransactionTracker): Promise<unknown> {
  if (tracker.info !== undefined) {
    // A statement that the handler has not awaited may still be on its way through TypeORM.
    await new Promise((resolve) => setImmediate(resolve));
    if (tracker.isReadyToCommit) return tracker.info.defaultIsolation;
  }
  const [row] = toTypeOrmRows(await manager.query('SHOW default_transaction_isolation', []));
  return row?.['default_transaction_isolation'];
}

/** TypeORM returns `[rows, count]` for UPDATE and DELETE. */
function toTypeOrmRows(result: unknown): readonly SqlRow[] {
  if (!Array.isArray(result)) return [];
  const [first, second] = result as unknown[];
  const isPair = result.length === 2 && Array.isArray(first) && typeof second === 'number';
  return (isPair ? first : result) as SqlRow[];
}

/** The part of TypeORM's `EntityManager` that `fromTypeOrm()` needs. @publicApi */
export interface TypeOrmManagerLike {
  query(text: string, values?: unknown[]): Promise<unknown>;
}

/** The part of TypeORM's `DataSource` that `fromTypeOrm()` needs. @publicApi */
export interface TypeOrmDataSourceLike<Manager extends TypeOrmManagerLike> {
  transaction<T>(isolation: 'READ COMMITTED', work: (manager: Manager) => Promise<T>): Promise<T>;
}
