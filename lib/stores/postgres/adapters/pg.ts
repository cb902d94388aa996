import { isUnfinished } from '../../../core/errors/delivery.js';
import { DatabaseError, failedTransaction } from '../database-error.js';
import { beginTransaction } from '../pipelining.js';
import { ignoreErrors } from '../pool-guards.js';
import { releasePgClient, wrapPgPool } from '../pools.js';
import { createAdapter } from './adapter.js';
import type { SqlRow, StanSql } from './adapter.js';

/**
 * Adapter for a pg `Pool`. Handlers get a pool client as their transaction.
 * @publicApi
 */
export function fromPg<Client extends PgClientLike>(pool: PgPoolLike<Client>): StanSql<Client> {
  ignoreErrors(pool);
  const transaction = async <T>(work: (client: Client) => Promise<T>): Promise<T> => {
    const client = await pool.connect();
    let broken: Error | undefined;
    const markBroken = (error: Error) => (broken = error);
    // Without a listener, the process would crash if Postgres closed the connection between two statements.
    client.on?.('error', markBroken);
    try {
      const result = await beginTransaction(client, pool, work);
      const { command } = await client.query('COMMIT');
      if (command !== 'COMMIT')
        throw new DatabaseError('a statement of the transaction failed, so Postgres rolled it back', failedTransaction);
      return result;
    } catch (error) {
      // The handler is still running: a rollback would wait for its statement, and its later writes would autocommit.
      if (isUnfinished(error)) broken = error;
      // If the rollback fails, the connection must not return to the pool with an open transaction.
      else
        await client.query('ROLLBACK').catch((cause: unknown) => {
          broken = cause instanceof Error ? cause : new Error('the rollback failed', { cause });
        });
      throw error;
    } finally {
      // A broken connection keeps the listener, because closing it may emit another error.
      if (broken === undefined) client.removeListener?.('error', markBroken);
      releasePgClient(client, broken);
    }
  };
  return createAdapter(() => wrapPgPool(pool), {
    transaction,
    query: async (client, text, values) => (await client.query(text, [...values])).rows,
  });
}

/** @publicApi */
export interface PgClientLike {
  query(text: string, values?: unknown[]): Promise<{ rows: SqlRow[]; command: string }>;
  release(error?: Error | boolean): void;
  on?(event: 'error', listener: (error: Error) => void): unknown;
  removeListener?(event: 'error', listener: (error: Error) => void): unknown;
}

/** @publicApi */
export interface PgPoolLike<Client extends PgClientLike> {
  connect(): Promise<Client>;
}
