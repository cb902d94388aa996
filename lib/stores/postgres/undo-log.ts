import { isUnfinished } from '../../core/errors/delivery.js';
import { EarlyCommitError } from '../../core/errors/stores-and-tools.js';
import type { SqlRow, StanSql } from './adapters/adapter.js';
import { failedTransaction } from './database-error.js';
import type { DatabaseError } from './database-error.js';
import { getCells } from './rows.js';
import { isConnectionGone } from './transaction-timeouts.js';

/** A statement and its values. */
export type Statement = readonly [text: string, values: readonly unknown[]];

/**
 * Tracks the store's writes in open transactions, and undoes them if a handler commits by itself and then fails.
 * Otherwise the event would stay recorded as handled and never be retried.
 */
export class UndoLog<Tx> {
  private readonly open = new Map<Tx, Records>();

  constructor(private readonly sql: StanSql<Tx>) {}

  /** Tracks a write with the statement that undoes it. The last column of `row` is the transaction id. */
  add(tx: Tx, row: SqlRow, undo: Statement): void {
    // Writes in the app's own transactions are not tracked.
    const records = this.open.get(tx);
    if (records === undefined) return;
    records.id = String(getCells(row).at(-1));
    // Undone in this order, so an event is parked again before the version is decremented, which marks it as due.
    records.undo.push(undo);
  }

  /**
   * Runs `work` in the transaction `tx`, tracking the store's writes.
   * @param endSession - called with the transaction's id if `work` fails while a statement may still be running
   * @param onGone - called if `work` fails and the transaction's connection is lost
   */
  async during<T>(
    tx: Tx,
    work: (tx: Tx) => Promise<T>,
    endSession: (id: string) => Promise<void>,
    onGone: () => void,
  ): Promise<T> {
    const records: Records = { id: undefined, undo: [] };
    this.open.set(tx, records);
    try {
      return await work(tx);
    } catch (error) {
      const { id } = records;
      if (id === undefined) throw error;
      if (isUnfinished(error)) {
        // Not awaited: the only connection for it may be the one that the adapter is about to close.
        void endSession(id);
        throw error;
      }
      const text = `SELECT CASE txid_status(${id.split(' ')[0]}) WHEN 'committed' THEN 1 ELSE 0 END AS committed`;
      const [row = {}] = await this.sql.query(tx, text, []).catch(async (cause: unknown) => {
        if (isConnectionGone(cause)) onGone();
        // An aborted transaction is idle, and will be rolled back entirely. Any other may be busy, and its ROLLBACK time out.
        if ((cause as DatabaseError).code !== failedTransaction) await endSession(id);
        return [];
      });
      if (Number(getCells(row)[0]) !== 1) throw error;
      // The handler may have started a new transaction.
      for (const [undo, values] of [['ROLLBACK', []] as const, ...records.undo]) await this.sql.query(tx, undo, values);
      throw new EarlyCommitError({ cause: error });
    } finally {
      this.open.delete(tx);
    }
  }
}

/**
 * The last column of each statement that is tracked. It includes the backend's pid, since transaction ids repeat after a failover.
 */
export const transactionId = "concat(txid_current(), ' ', pg_backend_pid()) AS transaction_id";

interface Records {
  id: string | undefined;
  readonly undo: Statement[];
}
