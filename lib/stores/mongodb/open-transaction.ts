import { isUnfinished, waitForHandler } from '../../core/errors/delivery.js';
import type { UnfinishedHandlerError } from '../../core/errors/delivery.js';
import { TransactionRolledBackError } from '../../core/errors/stores-and-tools.js';
import type { TransactionLifecycle } from '../../core/store/run-transaction.js';
import { storeTimeoutMs, withStoreTimeout } from '../../core/store/store-timeout.js';
import { isDoneWithin, systemClock } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';
import { hasCode, hasLabel, isUnreachable, noSuchTransaction } from './driver.js';
import type { MongoDatabase, MongoSession } from './driver.js';

/** One attempt at a transaction of the store. It commits or rolls back, and ends the session. */
export class OpenTransaction implements TransactionLifecycle<unknown> {
  readonly records: StoredRecord[] = [];
  /** The driver's transaction object. */
  private begun: unknown;
  private isRolledBackByWork = false;
  private session!: MongoSession;

  constructor(
    /** The unique value with which it tags the records that it writes. */
    readonly mark: string,
    private readonly admin: MongoDatabase,
    /** When to stop retrying a commit whose result is unknown. Unit: milliseconds of `performance.now()`. */
    private readonly giveUpAtMs: number,
    private readonly clock: Clock = systemClock,
  ) {}

  get isFresh(): boolean {
    return this.records.length === 0;
  }

  begin(session: MongoSession): void {
    this.session = session;
    session.startTransaction(transactionOptions);
    this.begun = session.transaction;
    const abort = session.abortTransaction.bind(session);
    session.abortTransaction = async (...args) => {
      if (!this.isRolledBackByWork && this.wasEndedByWork()) return abort(...args);
      this.isRolledBackByWork = true;
      if (session.inTransaction()) await this.abortOnServer();
      // Once the driver has left the transaction too, reads work again, but a writable session would autocommit.
      return makeReadOnly(session) ? abort(...args).catch(() => undefined) : undefined;
    };
  }

  async restart(): Promise<void> {
    this.stopWatching();
    await this.session.abortTransaction();
    this.begin(this.session);
  }

  async finish(): Promise<void> {
    const isIntact = !this.wasEndedByWork() || this.isFresh || (await this.areStored());
    if (this.isRolledBackByWork || !isIntact) throw new TransactionRolledBackError();
    // After a commit of its own, the work may have started another transaction.
    if (this.session.inTransaction()) await this.commit();
    await this.end();
  }

  async revoke(_session: unknown, error: unknown): Promise<void> {
    const ended = isUnfinished(error) ? this.abandon() : this.end();
    // A rollback would block until the server is back.
    if (!isUnreachable(error)) await isDoneWithin(storeTimeoutMs, ended, this.clock);
  }

  async whenSafeToEnd(error: UnfinishedHandlerError): Promise<void> {
    await waitForHandler(error);
    await this.end();
  }

  /** Whether the server has rejected an operation because the handler had rolled back by itself. */
  isRejectedAfterRollback(error: unknown): boolean {
    return this.isRolledBackByWork && hasCode(error, noSuchTransaction, invalidOptions);
  }

  /** Undoes the records if the handler has committed them itself, and resolves with true in that case. */
  async undo(): Promise<boolean> {
    if (this.isRolledBackByWork || !this.wasEndedByWork() || !(await this.areStored())) return false;
    for (const record of this.records.reverse()) await record.undo();
    return true;
  }

  private async commit(): Promise<void> {
    for (;;) {
      try {
        await withStoreTimeout(() => this.session.commitTransaction(), {
          clock: this.clock,
          timeoutMs: commitTimeoutMs,
        });
        return;
      } catch (error) {
        // Retrying a commit is safe, because the server deduplicates it.
        const isUnknown = isUnreachable(error) || hasLabel(error, 'UnknownTransactionCommitResult');
        if (isUnknown && performance.now() < this.giveUpAtMs) continue;
        throw hasCode(error, noSuchTransaction) ? new Error(endedByServer, { cause: error }) : error;
      }
    }
  }

  /** Rolls back the transaction if it is still open. The driver refuses an ended session. Never rejects. */
  private async end(): Promise<void> {
    this.stopWatching();
    await this.session.endSession().catch(() => undefined);
  }

  /**
   * Rolls back on the server only, so that the writes of a handler that is still running fail there. If the session
   * ended, mongoose would detach it from the handler's documents, and `save()` would commit. Never rejects.
   */
  private async abandon(): Promise<void> {
    const { session, admin } = this;
    if (this.isRolledBackByWork && !session.inTransaction()) return;
    // Behind a load balancer, only ending the session returns its connection to the pool.
    if (!session.inTransaction() || session.loadBalanced === true) return this.end();
    // The abort alone would wait for an operation that is running.
    await admin.command({ killSessions: [session.id] }, { readPreference: 'primary' }).catch(() => undefined);
    await this.abortOnServer();
  }

  /** The driver keeps sending the session's operations in the transaction, and the server rejects them. Never rejects. */
  private async abortOnServer(): Promise<void> {
    const { session, admin } = this;
    await admin.command({ abortTransaction: 1 }, { session, readPreference: 'primary' }).catch(() => undefined);
  }

  private stopWatching(): void {
    Reflect.deleteProperty(this.session, 'abortTransaction');
  }

  /** The handler may also have started a new transaction on the session. */
  private wasEndedByWork(): boolean {
    return !this.session.inTransaction() || this.session.transaction !== this.begun;
  }

  private async areStored(): Promise<boolean> {
    return (await this.records.at(-1)?.isStored()) ?? false;
  }
}

/** A write that has to be undone if the handler commits the transaction itself and then fails. */
export interface StoredRecord {
  /** Whether the write is visible outside the transaction. */
  readonly isStored: () => Promise<boolean>;
  readonly undo: () => Promise<unknown>;
}

/**
 * Turns a session into a snapshot session, whose writes the server rejects. Returns false if the driver does not allow that.
 * Causal consistency must be off, since its read concern would replace `snapshot`, and writes would commit.
 */
function makeReadOnly(session: MongoSession): boolean {
  if (session.supports === undefined || session.snapshotEnabled === undefined) return false;
  // mongodb 5 has a getter, and keeps the value under a symbol.
  const symbol = Object.getOwnPropertySymbols(session).find(({ description }) => description === 'snapshotEnabled');
  return (
    Reflect.set(session.supports, 'causalConsistency', false) && Reflect.set(session, symbol ?? 'snapshotEnabled', true)
  );
}

/** The server's error code for a write in a snapshot session. */
const invalidOptions = 72;

/**
 * For a connection that stays silent. The driver may select a server twice, for 30 s each, and a commit waits for a running
 * operation, which the server ends after 60 s.
 */
const commitTimeoutMs = 90_000;

const transactionOptions = {
  readConcern: { level: 'snapshot' },
  writeConcern: { w: 'majority' },
  readPreference: 'primary',
};

const endedByServer =
  'MongoDB has ended the transaction: the handler caught an error of the database and continued, or it ran longer than ' +
  'transactionLifetimeLimitSeconds (60)';
