import { isUnfinished, waitForHandler } from '../../../core/errors/delivery.js';
import type { UnfinishedHandlerError } from '../../../core/errors/delivery.js';
import { TransactionRolledBackError } from '../../../core/errors/stores-and-tools.js';
import { runTransaction } from '../../../core/store/run-transaction.js';
import type { TransactionLifecycle } from '../../../core/store/run-transaction.js';
import { storeTimeoutMs, withStoreTimeout } from '../../../core/store/store-timeout.js';
import { afterRealTime, setImmediate, systemClock } from '../../../core/util/clock.js';
import { TransactionTracker } from './transaction-tracker.js';
import { endOwnSession } from './background-sql.js';
import { DatabaseError, failedTransaction, toDatabaseError } from '../database-error.js';
import { getCells } from '../rows.js';
import { getActiveWatch, transactionContext } from './transaction-context.js';
import { isConnectionGone } from './transaction-timeouts.js';
import type { StanSql } from './adapter.js';

/** Runs `work` in a transaction of the app's library, under the rules of `runTransaction()`. All adapters use it. */
export async function transact<Tx, T>(library: Library<Tx>, work: (tx: Tx) => Promise<T>): Promise<T> {
  const tracker = new TransactionTracker();
  const scope = { tracker, watch: getActiveWatch() };
  let owned: Tx | undefined;
  const start = (tx: Tx): Promise<T> => {
    tracker.start();
    // A `TransactionHost` that joins another transaction passes the same `tx`.
    if (!trackers.has(tx)) trackers.set((owned = tx), tracker);
    return work(tx);
  };
  try {
    return await runTransaction(
      (steps) => transactionContext.run(scope, () => library.begin(steps, tracker)),
      start,
      new PostgresLifecycle(library, tracker),
    );
  } finally {
    trackers.delete(owned);
    tracker.release();
  }
}

/** The tracker of an open transaction, unless a custom adapter has opened it. */
export function findTracker(tx: unknown): TransactionTracker | undefined {
  return trackers.get(tx);
}

const trackers = new Map<unknown, TransactionTracker>();

/** What {@link transact} needs of a database library. */
export interface Library<Tx> {
  /** The library's `transaction()`. The tracker finds its connection by itself if that comes from an instrumented pool. */
  begin<T>(steps: (tx: Tx) => Promise<T>, tracker: TransactionTracker): Promise<T>;
  readonly query: StanSql<Tx>['query'];
  /** Replaces the statement before the commit. */
  readonly check?: (tx: Tx) => Promise<unknown> | undefined;
  /** What `query` takes as `tx` for a statement outside of a transaction. Only needed if the pool may be unknown. */
  readonly outside?: Tx | undefined;
  /** Whether a given-up handler's writes would go to another connection once the library has ended the transaction. */
  readonly mustOutlastHandler?: boolean;
}

/** Where the `TransactionTracker` has no connection, as with an unknown pool, statements do what they can in its place. */
class PostgresLifecycle<Tx> implements TransactionLifecycle<Tx> {
  /** Resolves with whether the connection of a given-up handler was closed. */
  private isClosed: Promise<boolean> | undefined;

  constructor(
    private readonly library: Library<Tx>,
    private readonly tracker: TransactionTracker,
  ) {}

  get isAbandoned(): boolean {
    return this.tracker.isAbandoned;
  }

  async finish(tx: Tx): Promise<void> {
    const { tracker } = this;
    const committing = tracker.finish();
    if (committing !== undefined) await committing;
    try {
      const checking = tracker.isCommittedByWork ? undefined : this.check(tx);
      if (checking !== undefined) await this.waitOrAbandon(checking);
    } catch (error) {
      // An error with a code of its own says more, such as Prisma's for the timeout at which it rolled back.
      const { code = failedTransaction } = toDatabaseError(error, '');
      if (tracker.failure === undefined || code !== failedTransaction) throw error;
    }
    if (tracker.failure !== undefined) throw tracker.failure.error;
  }

  async revoke(tx: Tx, error: unknown): Promise<void> {
    if (!isUnfinished(error)) {
      if (!this.isAbandoned) await this.waitOrAbandon(this.tracker.revoke(error));
      return;
    }
    this.tracker.abandon(error);
    if (this.tracker.isAttached) return;
    // The store ends the session from another connection, which may not be available. This statement needs none.
    const terminating = this.library.query(tx, endOwnSession, []);
    const isClosed = (this.isClosed = terminating.then(() => true, isConnectionGone));
    await withStoreTimeout(() => isClosed).catch(() => undefined);
  }

  /** On a connection that is still open, a statement that the handler queued behind the library's ROLLBACK would autocommit. */
  async whenSafeToEnd(error: UnfinishedHandlerError): Promise<void> {
    if (this.library.mustOutlastHandler === true || (await this.isClosed) === false) await waitForHandler(error);
  }

  isCommitted(): boolean | undefined | Promise<boolean> {
    const { isAttached, isCommitted, info } = this.tracker;
    const { outside } = this.library;
    if (isAttached) return isCommitted;
    if (outside === undefined || info === undefined) return undefined;
    return this.isAborted(outside, info.id).then((isAborted) => !isAborted);
  }

  /** Once the work has ended, its open cursor or running statement must not hold the connection and its locks forever. */
  private waitOrAbandon(step: Promise<unknown>): Promise<unknown> {
    // Not `withStoreTimeout()`, whose signal costs too much for each event.
    return new Promise((resolve, reject) => {
      const cancel = afterRealTime(systemClock, storeTimeoutMs, () => {
        this.tracker.abandon(new DatabaseError(stillBusy, undefined));
        resolve(undefined);
      });
      step.then(cancel, cancel);
      step.then(resolve, reject);
    });
  }

  private check(tx: Tx): Promise<unknown> | undefined {
    const { check } = this.library;
    const id = this.tracker.seesEnd ? undefined : this.tracker.info?.id;
    if (id !== undefined) return this.checkStatus(tx, id);
    return check === undefined ? this.checkIfInDoubt(tx) : check(tx);
  }

  /**
   * Needs no statement unless one has failed or is still running. The round trip then reveals an aborted transaction, and lets
   * the running statement's successor precede the COMMIT.
   */
  private async checkIfInDoubt(tx: Tx): Promise<void> {
    if (this.tracker.info !== undefined) {
      // A statement that the handler has not awaited may still be on its way through the library.
      await new Promise((resolve) => setImmediate(resolve));
      if (this.tracker.isReadyToCommit) return;
    }
    await this.library.query(tx, 'SELECT 1 AS sound', []);
  }

  private async checkStatus(tx: Tx, id: string): Promise<void> {
    const { check, outside } = this.library;
    await check?.(tx);
    // The round trip is better spent after the COMMIT, where no statement can come between.
    if (outside !== undefined && !this.tracker.isAttached) await new Promise((resolve) => setImmediate(resolve));
    else if (await this.isAborted(tx, id)) throw new TransactionRolledBackError();
  }

  private async isAborted(tx: Tx, id: string): Promise<boolean> {
    const [row = {}] = await this.library.query(tx, 'SELECT txid_status(CAST(CAST($1 AS text) AS bigint)) AS status', [
      id,
    ]);
    return getCells(row)[0] === 'aborted';
  }
}

const stillBusy =
  `the transaction's connection was still busy or silent ${storeTimeoutMs / 1_000} s after its handler had returned, so it was ` +
  'closed: await every statement, and close every cursor and stream';
