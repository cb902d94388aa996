import { guardPgPool } from '../pool-guards.js';
import { wrapPgPool } from '../pools.js';
import { createAdapter } from './adapter.js';
import type { SqlRow, StanSql } from './adapter.js';
import { transact } from './transact.js';

/**
 * Adapter for a TypeORM `DataSource`. Handlers get an `EntityManager` as their transaction.
 * @publicApi
 */
export function fromTypeOrm<Manager extends TypeOrmManagerLike>(
  dataSource: TypeOrmDataSourceLike<Manager>,
): StanSql<Manager> {
  const query = async (manager: Manager, text: string, values: readonly unknown[]) =>
    toTypeOrmRows(await manager.query(text, [...values]));
  // The pool exists only after the data source has been initialized.
  const getPool = () => {
    const pool = (dataSource as { readonly driver?: { readonly master?: unknown } }).driver?.master;
    guardPgPool(pool);
    return wrapPgPool(pool);
  };
  return createAdapter(getPool, {
    transaction: (work) => transact((steps) => dataSource.transaction('READ COMMITTED', steps), work, query),
    query,
  });
}

/** TypeORM returns `[rows, count]` for UPDATE and DELETE. */
function toTypeOrmRows(result: unknown): readonly SqlRow[] {
  if (!Array.isArray(result)) return [];
  const [first, second] = result as unknown[];
  const isPair = result.length === 2 && Array.isArray(first) && typeof second === 'number';
  return (isPair ? first : result) as SqlRow[];
}

/** @publicApi */
export interface TypeOrmManagerLike {
  query(text: string, values?: unknown[]): Promise<unknown>;
}

/** @publicApi */
export interface TypeOrmDataSourceLike<Manager extends TypeOrmManagerLike> {
  transaction<T>(isolation: 'READ COMMITTED', work: (manager: Manager) => Promise<T>): Promise<T>;
}
