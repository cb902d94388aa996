import { isUnfinished } from '../../../core/errors/delivery.js';
import { StoreTimeoutError } from '../../../core/errors/stores-and-tools.js';
import { withStoreTimeout } from '../../../core/store/store-timeout.js';
import { hideInternals } from '../../../core/util/hide-internals.js';
import type { SqlRow, StanSql } from './adapter.js';
import { findTracker } from './transact.js';
import type { TransactionTracker } from './transaction-tracker.js';
import { failedTransaction } from '../database-error.js';
import type { DatabaseError } from '../database-error.js';
import { getCells } from '../rows.js';
import type { Statement } from '../statement-names.js';
import { parseTransactionInfo } from './transaction-info.js';
import type { TransactionInfo } from './transaction-info.js';
import { isConnectionGone } from './transaction-timeouts.js';

/**
 * Tracks the store's writes in open transactions, so that they can be undone if a handler commits by itself and then fails.
 * Otherwise the event would stay recorded as handled and never be retried.
 */
export class UndoLog<Tx> {
  static {
    hideInternals(this.prototype);
  }

  private readonly open = new Map<Tx, TrackedWrites>();

  constructor(private readonly sql: StanSql<Tx>) {}

  /** Tracks a write with the statement that undoes it. The last column of `row` is `transactionInfoColumn`. */
  add(tx: Tx, row: SqlRow, undo: Statement): void {
    // Writes in the app's own transactions are not tracked.
    this.open.get(tx)?.add(parseTransactionInfo(row), undo);
  }

  /**
   * Runs `work` in the transaction `tx`, and adds the store's writes to `writes`.
   * @param endSession - called if `work` fails while a statement may still be running
   */
  async during<T>(
    tx: Tx,
    writes: TrackedWrites,
    work: (tx: Tx) => Promise<T>,
    endSession: (info: TransactionInfo) => Promise<void>,
  ): Promise<T> {
    this.open.set(tx, writes);
    try {
      const result = await work(tx);
      writes.isDone = true;
      return result;
    } catch (error) {
      const { info, tracker } = writes;
      if (info === undefined) throw error;
      if (isUnfinished(error)) {
        // Not awaited: the only connection for it may be the one that the adapter is about to close.
        void endSession(info);
        throw error;
      }
      writes.hasFailed = true;
      if (tracker?.isCommittedByWork === true) throw error;
      const text = `SELECT CASE txid_status(${info.id}) WHEN 'committed' THEN 1 ELSE 0 END AS committed`;
      const rows = tracker?.failure?.rollback?.then(() => []) ?? this.sql.query(tx, text, []);
      const [row = {}] = await withStoreTimeout(() => rows).catch(async (cause: unknown) => {
        // The statement is queued behind an open cursor, or behind a statement that the work has not awaited.
        if (cause instanceof StoreTimeoutError) tracker?.abandon(error);
        else if (isConnectionGone(cause)) writes.isGone = true;
        if (tracker?.isAbandoned === true) void endSession(info);
        // An aborted transaction is idle, and will be rolled back entirely. Any other may be busy, and its ROLLBACK time out.
        else if ((cause as DatabaseError).code !== failedTransaction) await endSession(info);
        return [];
      });
      writes.isFoundCommitted = Number(getCells(row)[0]) === 1;
      throw error;
    } finally {
      this.open.delete(tx);
    }
  }
}

/** The store's writes in one transaction. */
export class TrackedWrites {
  readonly tracker: TransactionTracker | undefined;
  info: TransactionInfo | undefined;
  readonly begunAtMs = performance.now();
  /** Whether the work has returned. */
  isDone = false;
  hasFailed = false;
  /** Whether the work has failed, and the transaction's connection is lost. */
  isGone = false;
  isFoundCommitted = false;
  /** Run in this order, so an event is parked again before the version is decremented, which marks it as due. */
  readonly undo: Statement[] = [];

  constructor(tx: unknown) {
    this.tracker = findTracker(tx);
  }

  /** Whether they are committed although the work has failed. Known once the transaction has ended. */
  get needUndo(): boolean {
    return this.hasFailed && (this.isFoundCommitted || this.tracker?.isCommittedByWork === true);
  }

  add(info: TransactionInfo, undo: Statement): void {
    this.info = info;
    this.tracker?.identify(info);
    this.undo.push(undo);
  }
}
