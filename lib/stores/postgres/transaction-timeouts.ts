import { TransactionTimeoutError } from '../../core/errors/stores-and-tools.js';
import type { TransactionLimit } from '../../core/event-store.js';
import type { StanSql } from './adapters.js';
import { toDatabaseError } from './database-error.js';
import { getCells } from './rows.js';

/** Reads the settings by which Postgres ends a transaction that takes long, the shortest first. */
export async function readTransactionLimits<Tx>(sql: StanSql<Tx>): Promise<TransactionLimit[]> {
  const rows = await sql.transaction((tx) =>
    sql.query(
      tx,
      `SELECT name, current_setting(name) AS value, setting FROM pg_catalog.pg_settings
        WHERE name IN ('${idleTimeout}', '${wholeTimeout}') AND setting <> '0'`,
      [],
    ),
  );
  return rows
    .map((row) => {
      const [setting, value, ms] = getCells(row);
      return { setting: String(setting), value: String(value), ms: Number(ms) };
    })
    .sort((one, other) => one.ms - other.ms);
}

/**
 * The timeout that has ended a transaction, if it was one. Libraries report only that the connection is gone, so the settings and
 * the time that the transaction took have to tell.
 */
export async function detectTimeout<Tx>(
  sql: StanSql<Tx>,
  error: unknown,
  tookMs: number,
): Promise<TransactionTimeoutError | undefined> {
  const limits = await readTransactionLimits(sql).catch(() => []);
  const reached = limits.find(({ ms }) => tookMs >= ms);
  return reached === undefined
    ? undefined
    : new TransactionTimeoutError(reached.setting, reached.value, { cause: error });
}

/** Whether an error means that the connection of a transaction is gone. Errors of a live one have a code of SQL. */
export function isConnectionGone(error: unknown): boolean {
  const { code = '' } = toDatabaseError(error, '');
  return !/^[0-9A-Z]{5}$/.test(code) || /^(08|57P|25P0[34])/.test(code);
}

/** Between two statements, and, since Postgres 17, from the beginning to the end. */
const idleTimeout = 'idle_in_transaction_session_timeout';
const wholeTimeout = 'transaction_timeout';
