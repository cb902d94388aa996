import { TransactionRolledBackError } from '../../../core/errors/stores-and-tools.js';
import { wrapKnexPool } from '../transactions/pools.js';
import { createAdapter, readPoolOption } from '../transactions/adapter.js';
import type { PoolOption, SqlRow, StanSql } from '../transactions/adapter.js';
import { transact } from '../transactions/transact.js';

/**
 * Adapter for `Knex` on Postgres. Handlers get a Knex `Transaction`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 * @publicApi
 */
export function fromKnex<Tx extends KnexTransactionLike>(knex: KnexLike<Tx>, options: PoolOption = {}): StanSql<Tx> {
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const named = Object.fromEntries(values.map((value, index) => [`v${index + 1}`, value]));
    const result = await tx.raw(text.replace(/\$(\d+)/g, ':v$1'), named as never);
    return (result as { rows: readonly SqlRow[] }).rows;
  };
  const transaction = async <T>(work: (tx: Tx) => Promise<T>): Promise<T> => {
    let begun: Promise<unknown> | undefined;
    const begin = <R>(steps: (tx: Tx) => Promise<R>): Promise<R> => (begun = knex.transaction(steps));
    try {
      const result = await transact({ begin, query }, work);
      // With `then(trx.commit)`, Knex resolves with the value that was given to `commit()`, and the work with the statement.
      return result === undefined || isCommitStatement(result) ? ((await begun) as T) : result;
    } catch (error) {
      // After `trx.rollback(cause)`, Knex rejects with that cause, which says more.
      if (error instanceof TransactionRolledBackError) await begun;
      throw error;
    }
  };
  return createAdapter(
    readPoolOption(options.pool, 'fromKnex()', () => wrapKnexPool(knex)),
    { transaction, query },
  );
}

function isCommitStatement(result: unknown): boolean {
  const { sql, response } = (result ?? {}) as { readonly sql?: unknown; readonly response?: unknown };
  return typeof sql === 'string' && /^(COMMIT|RELEASE SAVEPOINT)\b/.test(sql) && response !== undefined;
}

/** The part of a Knex transaction that `fromKnex()` needs. @publicApi */
export interface KnexTransactionLike {
  raw(text: string, bindings: never): PromiseLike<unknown>;
}

/** The part of a Knex instance that `fromKnex()` needs. @publicApi */
export interface KnexLike<Tx extends KnexTransactionLike> {
  transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T>;
}
