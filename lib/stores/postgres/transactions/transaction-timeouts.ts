import { TransactionTimeoutError } from '../../../core/errors/stores-and-tools.js';
import type { TransactionLimit } from '../../../core/store/event-store.js';
import type { StanSql } from './adapter.js';
import { toDatabaseError } from '../database-error.js';
import { getCells } from '../rows.js';
import type { TransactionTracker } from './transaction-tracker.js';

/** Reads the Postgres settings that abort long transactions, shortest first. */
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
 * Returns the timeout that aborted a transaction, if any. Libraries mostly report only a lost connection. If the tracker
 * has not seen the connection either, the timeout is inferred from the settings and the transaction's duration.
 */
export async function detectTimeout<Tx>(
  sql: StanSql<Tx>,
  error: unknown,
  tookMs: number,
  tracker: TransactionTracker | undefined,
): Promise<TransactionTimeoutError | undefined> {
  const codes = [error, ...(tracker?.errors ?? [])].map((one) => toDatabaseError(one, '').code ?? '');
  const named = codes.map((code) => settingsByCode.get(code)).find((setting) => setting !== undefined);
  if (named === undefined && (tracker?.isAttached === true || codes.some((code) => code.startsWith('57P'))))
    return undefined;
  const limits = await readTransactionLimits(sql).catch(() => []);
  const reached = limits.find(({ setting, ms }) => (named === undefined ? tookMs >= ms : setting === named));
  return reached === undefined
    ? undefined
    : new TransactionTimeoutError(reached.setting, reached.value, { cause: error });
}

/** Whether an error means that the connection is lost. Errors on a live connection have a SQLSTATE, which `EPIPE` only resembles. */
export function isConnectionGone(error: unknown): boolean {
  const { code = '' } = toDatabaseError(error, '');
  return !/^[0-9A-Z]{5}$/.test(code) || /^(08|57P|25P0[34]|EPIPE)/.test(code);
}

/** The first limits the time between two statements, the second (Postgres 17 and later) the whole transaction. */
const idleTimeout = 'idle_in_transaction_session_timeout';
const wholeTimeout = 'transaction_timeout';

const settingsByCode = new Map([
  ['25P03', idleTimeout],
  ['25P04', wholeTimeout],
]);
