import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { errorText } from '../../core/errors/describe.js';
import { EarlyCommitError, TransactionTimeoutError } from '../../core/errors/stores-and-tools.js';
import type { TransactionLimit } from '../../core/event-store.js';
import type { StanMongo } from './adapters.js';
import { duplicateKey, hasCode, hasLabel, isUnreachable, readAs } from './driver.js';
import type { MongoDatabase, MongoDocument, MongoSession } from './driver.js';

/**
 * Runs the store's transactions. In MongoDB a transaction does not wait for another one that has changed a document: it fails.
 * So each is repeated here until it gets through, with pauses outside of any transaction.
 */
export class Transactions<Session> {
  private readonly open = new Map<Session, OpenTransaction>();
  /** Begins the marks of this store's transactions. */
  private readonly name = randomUUID();
  private count = 0;
  /** The election that the primary won; a transaction ends with its primary. */
  private election = '';
  private nextCleanupMs = 0;

  constructor(
    private readonly mongo: StanMongo<Session>,
    /** How long a transaction is repeated. Unit: milliseconds. */
    private readonly lockWaitMs: number,
  ) {}

  /** Resolves with what `work` does once that is stored; rejects with its error, and then nothing is stored. */
  async run<T>(work: (session: Session) => Promise<T>): Promise<T> {
    const giveUpAtMs = performance.now() + this.lockWaitMs;
    for (let pauseMs = minPauseMs; ; pauseMs = Math.min(pauseMs * 2, maxPauseMs)) {
      const { election } = this;
      try {
        return await this.runOnce(work, giveUpAtMs);
      } catch (error) {
        if (performance.now() >= giveUpAtMs || !(await this.canRetry(error, election))) throw error;
      }
      await this.endAbandoned();
      // Of a random length, so that conflicting transactions do not start together again.
      await pause(pauseMs * (0.5 + Math.random()));
    }
  }

  /**
   * Runs an operation that is the first of its transaction. If another transaction has changed the document, this one begins
   * anew, and the result is `otherwise`.
   */
  async tryFirst<T>(session: Session, otherwise: T, operation: () => Promise<T>): Promise<T> {
    try {
      return await operation();
    } catch (error) {
      const transaction = this.open.get(session);
      // In a transaction of the app's own, or after other operations, something would be lost.
      if (transaction?.isFresh !== true || !hasCode(error, writeConflict, duplicateKey)) throw error;
      await this.endAbandoned();
      await transaction.restart();
      return otherwise;
    }
  }

  /** The mark that a transaction leaves in the records which it makes. */
  getMark(session: Session): string {
    return this.open.get(session)?.mark ?? '';
  }

  /** Notes a record of a transaction. An app may also record something in a transaction of its own: that is not noted. */
  track(session: Session, record: StoredRecord): void {
    this.open.get(session)?.records.push(record);
  }

  /** Asks the primary which election it has won. */
  async readElection(): Promise<string> {
    const { database } = await this.mongo.connect();
    const { electionId } = await (database as MongoDatabase).admin().command({ hello: 1 });
    this.election = String(electionId);
    return this.election;
  }

  /** Undefined if the user may not read it. */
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
      return hasCode(error, unauthorized, atlasError)
        ? `the server does not allow $currentOp (${errorText(error)}), ${consequence}`
        : undefined;
    }
  }

  private async listSessions(): Promise<MongoDocument[]> {
    const { client } = await this.mongo.connect();
    const admin = client.db('admin') as MongoDatabase;
    // The id of a session is a UUID, which a plain buffer is not.
    return admin.aggregate(operationsOfClients, { ...readAs, promoteBuffers: false }).toArray();
  }

  private async canRetry(error: unknown, election: string): Promise<boolean> {
    if (error instanceof EarlyCommitError) return false;
    if (!isUnreachable(error) && !hasLabel(error, 'TransientTransactionError')) return false;
    // The transaction has gone with its primary; or the handler is the reason, and would be so again.
    return !hasCode(error, noSuchTransaction) || (await this.readElection().catch(() => '')) !== election;
  }

  private async runOnce<T>(work: (session: Session) => Promise<T>, giveUpAtMs: number): Promise<T> {
    const { client } = await this.mongo.connect();
    const session = client.startSession();
    this.count += 1;
    const transaction = new OpenTransaction(session as MongoSession, `${this.name}/${this.count}`);
    this.open.set(session, transaction);
    const begunAtMs = performance.now();
    let failure: unknown;
    try {
      const result = await this.runWork(transaction, session, work);
      await transaction.commit(giveUpAtMs);
      return result;
    } catch (error) {
      failure = error;
      throw (await this.detectTimeout(error, performance.now() - begunAtMs)) ?? error;
    } finally {
      this.open.delete(session);
      const ended = transaction.end();
      // A roll-back would wait until the server is back.
      if (!isUnreachable(failure)) await ended;
    }
  }

  /** The server says only that the transaction is gone. */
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
    try {
      return await this.mongo.run(session, async () => work(session));
    } catch (error) {
      throw (await transaction.undo()) ? new EarlyCommitError({ cause: error }) : error;
    }
  }

  /**
   * A process that is killed leaves its transactions open on the server, with the documents that they have changed, for a minute
   * and more. Ends those whose connection is gone. Best effort: what it misses ends by itself.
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
      // The next conflict tries it again.
    }
  }
}

/** Something that a transaction has written, should the handler commit it by itself and fail afterwards. */
export interface StoredRecord {
  /** Whether it is stored, seen from outside of the transaction. */
  readonly isStored: () => Promise<boolean>;
  readonly undo: () => Promise<unknown>;
}

class OpenTransaction {
  readonly records: StoredRecord[] = [];
  /** The driver's object for it. */
  private begun: unknown;

  constructor(
    private readonly session: MongoSession,
    readonly mark: string,
  ) {
    this.begin();
  }

  get isFresh(): boolean {
    return this.records.length === 0;
  }

  async restart(): Promise<void> {
    await this.session.abortTransaction();
    this.begin();
  }

  async commit(giveUpAtMs: number): Promise<void> {
    if (this.wasEndedByWork()) {
      if (this.isFresh || (await this.areStored())) return;
      throw new Error('the handler has rolled back the transaction of the event store; throw an error instead');
    }
    for (;;) {
      try {
        await this.session.commitTransaction();
        return;
      } catch (error) {
        // A commit can be repeated: the server knows whether it has done it.
        const isUnknown = isUnreachable(error) || hasLabel(error, 'UnknownTransactionCommitResult');
        if (isUnknown && performance.now() < giveUpAtMs) continue;
        throw hasCode(error, noSuchTransaction) ? new Error(endedByServer, { cause: error }) : error;
      }
    }
  }

  /** Takes the records back if the work has committed them by itself; resolves with whether it has. */
  async undo(): Promise<boolean> {
    if (!this.wasEndedByWork() || !(await this.areStored())) return false;
    for (const { undo: takeBack } of this.records.reverse()) await takeBack();
    return true;
  }

  /** Rolls back what is still open. Never rejects. */
  async end(): Promise<void> {
    await this.session.endSession().catch(() => undefined);
  }

  private begin(): void {
    this.session.startTransaction(transactionOptions);
    this.begun = this.session.transaction;
  }

  /** It may also have begun another one. */
  private wasEndedByWork(): boolean {
    return !this.session.inTransaction() || this.session.transaction !== this.begun;
  }

  private async areStored(): Promise<boolean> {
    return (await this.records.at(-1)?.isStored()) ?? false;
  }
}

const transactionOptions = {
  readConcern: { level: 'snapshot' },
  writeConcern: { w: 'majority' },
  readPreference: 'primary',
};

/** Between two runs of a transaction. Unit: milliseconds. */
const [minPauseMs, maxPauseMs] = [4, 400];

const endedByServer =
  'MongoDB has ended the transaction: the handler caught an error of the database and went on, or it ran for longer than ' +
  'transactionLifetimeLimitSeconds (60)';

/** The server's parameter. */
const lifetimeLimit = 'transactionLifetimeLimitSeconds';

const unauthorized = 13;
const writeConflict = 112;
const apiStrictError = 323;
/** Atlas rejects commands that its tier does not support with this code. */
const atlasError = 8_000;
const noSuchTransaction = 251;

/** How often this process looks for abandoned transactions at most. Unit: milliseconds. */
const cleanupIntervalMs = 1_000;

/** A live transaction has no connection for a moment if its client closes an idle one. */
const abandonedAfterMicros = 1_000_000;

const idleSession = 'idleSession';

/** The connections of this user's clients, and the transactions between two operations. */
const operationsOfClients = [
  { $currentOp: { allUsers: false, idleSessions: true, idleConnections: true } },
  { $match: { connectionId: { $exists: true } } },
  { $project: { type: 1, connectionId: 1, id: '$lsid.id', idleMicros: '$transaction.timeInactiveMicros' } },
];
