import { wrapKnexPool } from '../pools.js';
import { createAdapter } from './adapter.js';
import type { SqlRow, StanSql } from './adapter.js';
import { transact } from './transact.js';

/**
 * Adapter for `Knex` on Postgres. Handlers get a Knex `Transaction`.
 * @publicApi
 */
export function fromKnex<Tx extends KnexTransactionLike>(knex: KnexLike<Tx>): StanSql<Tx> {
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const named = Object.fromEntries(values.map((value, index) => [`v${index + 1}`, value]));
    const result = await tx.raw(text.replace(/\$(\d+)/g, ':v$1'), named as never);
    return (result as { rows: readonly SqlRow[] }).rows;
  };
  const begin = <T>(steps: (tx: Tx) => Promise<T>): Promise<T> =>
    knex.transaction(steps, { isolationLevel: 'read committed' });
  return createAdapter(() => wrapKnexPool(knex), { transaction: (work) => transact({ begin, query }, work), query });
}

/** @publicApi */
export interface KnexTransactionLike {
  raw(text: string, bindings: never): PromiseLike<unknown>;
}

/** @publicApi */
export interface KnexLike<Tx extends KnexTransactionLike> {
  transaction<T>(work: (tx: Tx) => Promise<T>, config: { isolationLevel: 'read committed' }): Promise<T>;
}
