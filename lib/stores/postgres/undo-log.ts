import { isUnfinished } from '../../core/errors/delivery.js';
import { EarlyCommitError } from '../../core/errors/stores-and-tools.js';
import type { SqlRow, StanSql } from './adapters.js';
import { getCells } from './rows.js';
import { isConnectionGone } from './transaction-timeouts.js';

/** A statement and its values. */
export type Statement = readonly [text: string, values: readonly unknown[]];

/**
 * Tracks the store's writes in open transactions, and undoes them if a handler commits by itself and then fails.
 * Otherwise the event would stay recorded as handled and never be retried.
 */
export class UndoLog<Tx> {
  private readonly open = new Map<Tx, { id: string | undefined; readonly undo: Statement[] }>();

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
   * @param onGone - called if `work` fails and the transaction's connection is lost
   */
  async during<T>(tx: Tx, work: (tx: Tx) => Promise<T>, onGone: () => void): Promise<T> {
    this.open.set(tx, { id: undefined, undo: [] });
    try {
      return await work(tx);
    } catch (error) {
      // The handler is still running, and any query would queue behind its statement.
      if (isUnfinished(error)) throw error;
      throw (await this.undoIfCommitted(tx, onGone)) ? new EarlyCommitError({ cause: error }) : error;
    } finally {
      this.open.delete(tx);
    }
  }

  /** Resolves with true if the transaction had been committed. */
  private async undoIfCommitted(tx: Tx, onGone: () => void): Promise<boolean> {
    const records = this.open.get(tx);
    if (records?.id === undefined) return false;
    const text = `SELECT CASE txid_status(${records.id}) WHEN 'committed' THEN 1 ELSE 0 END AS committed`;
    // This fails in an aborted transaction, which is still open and will be rolled back entirely.
    const [row = {}] = await this.sql.query(tx, text, []).catch((error: unknown) => {
      if (isConnectionGone(error)) onGone();
      return [];
    });
    if (Number(getCells(row)[0]) !== 1) return false;
    // The handler may have started a new transaction.
    for (const [undo, values] of [['ROLLBACK', []] as const, ...records.undo]) await this.sql.query(tx, undo, values);
    return true;
  }
}
