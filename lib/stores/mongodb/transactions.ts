import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { isUnfinished } from '../../core/errors/delivery.js';
import { errorText } from '../../core/errors/describe.js';
import {
  EarlyCommitError,
  isTransactionError,
  TransactionRolledBackError,
  TransactionTimeoutError,
} from '../../core/errors/stores-and-tools.js';
import type { TransactionLimit } from '../../core/store/event-store.js';
import { runTransaction } from '../../core/store/run-transaction.js';
import { hideInternals } from '../../core/util/hide-internals.js';
import type { StanMongo } from './adapters.js';
import { duplicateKey, hasCode, hasLabel, isUnreachable, noSuchTransaction, readAs } from './driver.js';
import type { MongoDatabase, MongoDocument, MongoSession } from './driver.js';
import { OpenTransaction } from './open-transaction.js';
import type { StoredRecord } from './open-transaction.js';

/**
 * Runs the store's transactions. MongoDB fails a transaction on a write conflict instead of making it wait, so this
 * class retries with a backoff.
 */
export class Transactions<Session> {
  static {
    hideInternals(this.prototype, ({ name }) => ({ name }));
  }

  private readonly open = new Map<Session, OpenTransaction>();
  private readonly givenUp = new WeakSet<MongoSession>();
  /** The errors with which `run()` has rejected. */
  private readonly finalErrors = new WeakSet<object>();
  /** The prefix of the marks of this store's transactions. */
  private readonly name = randomUUID();
  private count = 0;
  /** The current primary's election id. A failover aborts all open transactions. */
  private election = '';
  private nextCleanupMs = 0;

  constructor(
    private readonly mongo: StanMongo<Session>,
    /** How long a transaction is retried. Unit: milliseconds. */
    private readonly lockWaitMs: number,
  ) {}

  /** Resolves with the result of `work` after the commit, or rejects with its error after a rollback. */
  async run<T>(work: (session: Session) => Promise<T>): Promise<T> {
    const giveUpAtMs = performance.now() + this.lockWaitMs;
    for (let pauseMs = minPauseMs; ; pauseMs = Math.min(pauseMs * 2, maxPauseMs)) {
      const { election } = this;
      try {
        return await this.runOnce(work, giveUpAtMs);
      } catch (error) {
        if (performance.now() >= giveUpAtMs || !(await this.canRetry(error, election))) {
          if (isTransient(error)) this.finalErrors.add(error as object);
          throw error;
        }
      }
      await this.endAbandoned();
      // Jitter keeps conflicting transactions from restarting together.
      await pause(pauseMs * (0.5 + Math.random()));
    }
  }

  /** Whether `run()` would retry after this error of its work. False once it has given up. */
  isConflict(error: unknown): boolean {
    return isTransient(error) && !this.finalErrors.has(error as object);
  }

  /**
   * Runs the first operation of a transaction. On a write conflict it restarts the transaction and returns `otherwise`.
   */
  async tryFirst<T>(session: Session, otherwise: T, operation: () => Promise<T>): Promise<T> {
    try {
      return await operation();
    } catch (error) {
      const transaction = this.open.get(session);
      // Restarting would lose earlier writes, so it is not done after other operations or in the app's own transaction.
      if (transaction?.isFresh !== true || !hasCode(error, writeConflict, duplicateKey)) throw error;
      await this.endAbandoned();
      await transaction.restart();
      return otherwise;
    }
  }

  /** The unique value with which a transaction tags the records that it writes. */
  getMark(session: Session): string {
    return this.open.get(session)?.mark ?? '';
  }

  /** Tracks a record so that it can be undone. Records written in the app's own transactions are not tracked. */
  track(session: Session, record: StoredRecord): void {
    this.open.get(session)?.records.push(record);
  }

  /** Whether the session's run was given up. The driver still reports its transaction as open. */
  isGivenUp(session: MongoSession): boolean {
    return this.givenUp.has(session);
  }

  /** Reads and remembers the primary's election id. */
  async readElection(): Promise<string> {
    const { database } = await this.mongo.connect();
    const { electionId } = await (database as MongoDatabase).admin().command({ hello: 1 });
    this.election = String(electionId);
    return this.election;
  }

  /** Resolves with undefined if the user may not read the server parameter. */
  async readLimit(): Promise<TransactionLimit | undefined> {
    const { client } = await this.mongo.connect();
    const admin = client.db('admin') as MongoDatabase;
    const parameters = await admin.command({ getParameter: 1, [lifetimeLimit]: 1 }).catch(() => undefined);
    const seconds = parameters?.[lifetimeLimit];
    return typeof seconds === 'number'
      ? { setting: lifetimeLimit, value: `${seconds} s`, ms: seconds * 1_000 }
      : undefined;
  }

  /** Explains why the server does not let the store end abandoned transactions; `undefined` if it does. Never rejects. */
  async checkCleanup(): Promise<string | undefined> {
    try {
      await this.listSessions();
      return undefined;
    } catch (error) {
      const consequence =
        'so the store cannot end the transactions of a killed process: their events are blocked for ' +
        `${lifetimeLimit} (60 s by default) or longer`;
      if (hasCode(error, apiStrictError))
        return `the client sets serverApi.strict, which forbids $currentOp and killSessions, ${consequence}. Nor can it read that limit to warn about slow handlers. Set strict: false`;
      return isUnreachable(error)
        ? undefined
        : `the server does not allow $currentOp (${errorText(error)}), ${consequence}`;
    }
  }

  private async listSessions(): Promise<MongoDocument[]> {
    const { client } = await this.mongo.connect();
    const admin = client.db('admin') as MongoDatabase;
    // A session id must stay a BSON UUID; `killSessions` rejects a plain buffer.
    // `$currentOp` rejects any other read concern, which the client's URL may set.
    const options = { ...readAs, promoteBuffers: false, readConcern: { level: 'local' } };
    return admin.aggregate(operationsOfClients, options).toArray();
  }

  private async canRetry(error: unknown, election: string): Promise<boolean> {
    if (isTransactionError(error) || isUnfinished(error)) return false;
    if (!isUnreachable(error) && !isTransient(error)) return false;
    // Retry a lost transaction only after a failover. Otherwise the handler caused it, and would do so again.
    return !hasCode(error, noSuchTransaction) || (await this.readElection().catch(() => '')) !== election;
  }

  private async runOnce<T>(work: (session: Session) => Promise<T>, giveUpAtMs: number): Promise<T> {
    const { client } = await this.mongo.connect();
    this.count += 1;
    const transaction = new OpenTransaction(
      `${this.name}/${this.count}`,
      client.db('admin') as MongoDatabase,
      giveUpAtMs,
    );
    const begunAtMs = performance.now();
    try {
      return await runTransaction<Session, T>(
        (steps) => this.mongo.withSession?.(steps) ?? steps(client.startSession()),
        (session) => this.runWork(transaction, session, work),
        transaction,
      );
    } catch (error) {
      throw (await this.detectTimeout(error, performance.now() - begunAtMs)) ?? error;
    }
  }

  /** The server reports only that the transaction no longer exists, so a timeout is inferred from its duration. */
  private async detectTimeout(error: unknown, tookMs: number): Promise<TransactionTimeoutError | undefined> {
    if (!hasCode(error, noSuchTransaction)) return undefined;
    const limit = await this.readLimit().catch(() => undefined);
    if (limit === undefined || tookMs < limit.ms) return undefined;
    return new TransactionTimeoutError(limit.setting, limit.value, { cause: error });
  }

  private async runWork<T>(
    transaction: OpenTransaction,
    session: Session,
    work: (session: Session) => Promise<T>,
  ): Promise<T> {
    transaction.begin(session as MongoSession);
    this.open.set(session, transaction);
    try {
      return await this.mongo.run(session, async () => work(session));
    } catch (error) {
      if (isUnfinished(error)) this.givenUp.add(session as MongoSession);
      if (transaction.isRejectedAfterRollback(error)) throw new TransactionRolledBackError({ cause: error });
      throw (await transaction.undo()) ? new EarlyCommitError({ cause: error }) : error;
    } finally {
      this.open.delete(session);
    }
  }

  /**
   * Aborts transactions whose connection is gone. A killed process leaves its transactions open, with their locks, for
   * a minute or more. This is best effort: the server eventually aborts the rest.
   */
  private async endAbandoned(): Promise<void> {
    if (performance.now() < this.nextCleanupMs) return;
    this.nextCleanupMs = performance.now() + cleanupIntervalMs;
    try {
      const { client } = await this.mongo.connect();
      const admin = client.db('admin') as MongoDatabase;
      const sessions = await this.listSessions();
      const isOpen = new Set(
        sessions.filter(({ type }) => type !== idleSession).map(({ connectionId }) => connectionId),
      );
      const abandoned = sessions.filter(
        ({ type, idleMicros, connectionId }) =>
          type === idleSession && Number(idleMicros) >= abandonedAfterMicros && !isOpen.has(connectionId),
      );
      if (abandoned.length > 0) await admin.command({ killSessions: abandoned.map(({ id }) => ({ id })) });
    } catch {
      // The next conflict tries again.
    }
  }
}

function isTransient(error: unknown): boolean {
  return hasLabel(error, 'TransientTransactionError');
}

/** The backoff between retries of a transaction. Unit: milliseconds. */
const [minPauseMs, maxPauseMs] = [4, 400];

const lifetimeLimit = 'transactionLifetimeLimitSeconds';

const writeConflict = 112;
const apiStrictError = 323;

/** The minimum interval between two checks for abandoned transactions. */
const cleanupIntervalMs = 1_000;

/** A live transaction is briefly without a connection when its client closes an idle one. */
const abandonedAfterMicros = 1_000_000;

const idleSession = 'idleSession';

/** Lists this user's connections and idle transactions. */
const operationsOfClients = [
  { $currentOp: { allUsers: false, idleSessions: true, idleConnections: true } },
  { $match: { connectionId: { $exists: true } } },
  { $project: { type: 1, connectionId: 1, id: '$lsid.id', idleMicros: '$transaction.timeInactiveMicros' } },
];
