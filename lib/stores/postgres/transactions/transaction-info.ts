import { getCells } from '../rows.js';
import type { SqlRow } from '../rows.js';

/** What the store learns about a transaction with its first record, without a round trip of its own. */
export interface TransactionInfo {
  readonly id: string;
  /** The backend's process id. Transaction ids alone repeat after a failover. */
  readonly pid: string;
}

/** The last column of each statement that writes a record. */
export const transactionInfoColumn = "concat_ws(' ', txid_current(), pg_backend_pid()) AS transaction_id";

export function parseTransactionInfo(row: SqlRow): TransactionInfo {
  const [id = '', pid = ''] = String(getCells(row).at(-1)).split(' ');
  return { id, pid };
}
