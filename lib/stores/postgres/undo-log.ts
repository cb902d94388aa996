import { isUnfinished } from '../../core/errors/delivery.js';
import { EarlyCommitError } from '../../core/errors/stores-and-tools.js';
import type { SqlRow, StanSql } from './adapters.js';
import { getCells } from './rows.js';
import { isConnectionGone } from './transaction-timeouts.js';

/** A statement and its values. */
export type Statement = readonly [text: string, values: readonly unknown[]];

/**
 * What the store has recorded in the transactions that are open. A handler that commits one by itself and fails afterwards would
 * leave its event recorded as handled, and no further try would run: then the records are taken back.
 */
export class UndoLog<Tx> {
  private readonly open = new Map<Tx, { id: string | undefined; readonly undo: Statement[] }>();

  constructor(private readonly sql: StanSql<Tx>) {}

  /** Notes a record, by a row that ends with the id of its transaction, and how to take it back. */
  add(tx: Tx, row: SqlRow, undo: Statement): void {
    // An app may also record something in a transaction of its own.
    const records = this.open.get(tx);
    if (records === undefined) return;
    records.id = String(getCells(row).at(-1));
    // In this order, an event is parked again before its version steps back, which marks it as due.
    records.undo.push(undo);
  }

  /**
   * Runs `work`, and returns its result or throws its error, within the transaction `tx`.
   * @param onGone - called if it fails and the connection of the transaction is gone
   */
  async during<T>(tx: Tx, work: (tx: Tx) => Promise<T>, onGone: () => void): Promise<T> {
    this.open.set(tx, { id: undefined, undo: [] });
    try {
      return await work(tx);
    } catch (error) {
      // A statement would wait for that of a handler that works on.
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
    // Fails after a failed statement: then the transaction is still open, and is rolled back as a whole.
    const [row = {}] = await this.sql.query(tx, text, []).catch((error: unknown) => {
      if (isConnectionGone(error)) onGone();
      return [];
    });
    if (Number(getCells(row)[0]) !== 1) return false;
    // The handler may have begun another one.
    for (const [undo, values] of [['ROLLBACK', []] as const, ...records.undo]) await this.sql.query(tx, undo, values);
    return true;
  }
}
