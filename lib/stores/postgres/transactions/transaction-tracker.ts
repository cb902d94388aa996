import { describeError } from '../../../core/errors/describe.js';
import { TransactionRolledBackError } from '../../../core/errors/stores-and-tools.js';
import { afterRealTime, setImmediate, systemClock } from '../../../core/util/clock.js';
import { DatabaseError, failedTransaction } from '../database-error.js';
import { getConnectionError } from './connection-errors.js';
import { findPipeline } from './pipelining.js';
import type { PipelinedTransaction } from './pipelining.js';
import { getStatementText, hasCallback, respondWith } from './query-arguments.js';
import type { TransactionInfo } from './transaction-info.js';

/**
 * Sees every statement of one transaction on its way to the pg client, whichever library sends it. So it knows how the
 * transaction has ended, and can refuse what comes after a failure. The work is the callback of the transaction.
 *
 * ```
 * state           statements are    event                             next state
 * opening         sent              the library calls the work        working
 * working         sent              the work returns                  finished
 *                                   the work sends COMMIT             committing
 *                                   the work sends ROLLBACK           rolledBack
 * finished        sent              the library sends COMMIT          committing
 *                                   a ROLLBACK is sent                failed
 * committing      held              the library's COMMIT succeeds     committed
 *                                   the library's COMMIT fails        revoked
 *                                   the work's COMMIT succeeds        autocommitting
 *                                   the work's COMMIT fails           rolledBack
 * committed       sent to the pool
 * autocommitting  sent              the work returns                  finished
 * rolledBack      refused           the work returns                  failed
 * failed          refused           revoke() has rolled back          revoked
 * revoked         refused
 * abandoned       refused
 * ```
 *
 * From any state, `abandon()` leads to `abandoned`, and from any other `revoke()` leads to `failed`. If the work ends during
 * its own COMMIT, that transition follows the COMMIT's.
 */
export class TransactionTracker {
  private state: State = { name: 'opening' };
  private connection: TrackedConnection | undefined;
  /** Unlike the state, the history does not decide whether a statement is sent. */
  private readonly history: History = { isCommittedByWork: false, unconfirmed: 0 };

  /** Whether the library has not yet called the work. */
  get isOpening(): boolean {
    return this.state.name === 'opening';
  }

  /** False if the transaction's connection was not found. The tracker then sees no statements. */
  get isAttached(): boolean {
    return this.connection !== undefined;
  }

  /** Whether the work is running, and its transaction still has its connection. */
  get isWorking(): boolean {
    return this.state.name === 'working' && this.isAttached && this.connection?.client === this.history.client;
  }

  /** The pg `Pool` of the transaction's connection, if it is known. */
  get pool(): unknown {
    return this.connection?.pool;
  }

  /** The pg client of the transaction, if it is known. */
  get client(): object | undefined {
    return this.history.client;
  }

  get pipeline(): PipelinedTransaction | undefined {
    return findPipeline(this.connection?.client);
  }

  get isAbandoned(): boolean {
    return this.state.name === 'abandoned';
  }

  get isCommitted(): boolean {
    return this.state.name === 'committed' || this.isCommittedByWork;
  }

  /** The work has sent a COMMIT of its own, which succeeded. */
  get isCommittedByWork(): boolean {
    return this.history.isCommittedByWork;
  }

  /** Set when the transaction can no longer commit. */
  get failure(): Failure | undefined {
    const state = this.state.name === 'committing' ? this.state.next : this.state;
    return 'failure' in state ? state.failure : undefined;
  }

  /** Known once the store has written a record. */
  get info(): TransactionInfo | undefined {
    return this.history.info;
  }

  /** False also if a statement has ended the transaction unnoticed, such as several in one string. */
  get seesEnd(): boolean {
    const status = this.info === undefined ? undefined : this.connection?.client.getTransactionStatus?.();
    return this.isAttached && status !== 'I';
  }

  /** Whether the transaction is known to be open, and all of its statements to have succeeded. */
  get isReadyToCommit(): boolean {
    return this.history.unconfirmed === 0 && this.connection?.client.getTransactionStatus?.() === 'T';
  }

  /** The errors that may say why the connection was lost. pg passes the reason to a running statement, or else emits it. */
  get errors(): unknown[] {
    const { statementError, client } = this.history;
    return [statementError, client === undefined ? undefined : getConnectionError(client)];
  }

  identify(info: TransactionInfo): void {
    this.history.info ??= info;
  }

  /** Replaces the connection, if there is one. */
  attach(connection: TrackedConnection | undefined): void {
    this.connection?.detach?.();
    this.connection = connection;
    this.history.client = connection?.client;
  }

  /** The connection is back in its pool, and may belong to another transaction. */
  release(): void {
    const { connection } = this;
    connection?.detach?.();
    this.connection = connection === undefined || this.isOpening ? undefined : createReleasedConnection(connection);
  }

  start(): void {
    this.state = { name: 'working' };
  }

  /** The work has returned. Returns a promise if a COMMIT of the work has to end first. */
  finish(): Promise<unknown> | undefined {
    const { failure } = this;
    return this.moveTo(failure === undefined ? { name: 'finished' } : { name: 'failed', failure });
  }

  /** Refuses all further statements, and rolls back. Never rejects: the library gets the error with its own ROLLBACK. */
  async revoke(error: unknown): Promise<void> {
    const failure = this.failure ?? { error };
    await this.moveTo({ name: 'failed', failure });
    await this.rollBack(failure).catch(() => undefined);
    // The library's ROLLBACK detaches the tracker, so the statements that it has queued must have been refused by then.
    if (this.connection?.detach !== undefined) await new Promise((resolve) => setImmediate(resolve));
    void this.moveTo({ name: 'revoked', failure });
  }

  /** Like `revoke()`, but closes the connection, since a ROLLBACK would wait for a statement that is running. */
  abandon(error: unknown): void {
    this.state = { name: 'abandoned', failure: this.failure ?? { error } };
    const client = this.connection?.client;
    if (client?.connection?.stream === undefined) client?.end?.().catch(() => undefined);
    // Unlike `end()`, this emits `error`, at which TypeORM releases the connection.
    else client.connection.stream.destroy();
  }

  /** Takes the arguments of pg's `query()`, and returns the same. */
  send(args: unknown[]): unknown {
    const { connection, state } = this;
    if (connection === undefined) throw new TypeError('the transaction has no connection');
    switch (state.name) {
      case 'opening':
      case 'autocommitting':
        return connection.query(args);
      case 'committing':
        // Behind the COMMIT it would autocommit, even if the COMMIT fails.
        return respondWith(args, (plain) => state.ended.then(() => this.send(plain)));
      case 'committed':
        return sendLate(connection, args);
      case 'working':
      case 'finished': {
        const text = getStatementText(args[0]);
        if (commitPattern.test(text)) return respondWith(args, (plain) => this.commit(connection, plain));
        if (!rollbackPattern.test(text)) return this.forward(connection, args);
        const failure = { error: new TransactionRolledBackError() };
        this.state = { name: state.name === 'working' ? 'rolledBack' : 'failed', failure };
        return this.send(args);
      }
      case 'rolledBack':
      case 'failed':
      case 'revoked':
      case 'abandoned':
        return respondWith(args, (plain) => this.sendAfterFailure(state, plain));
    }
  }

  /** During a COMMIT the transition is deferred, and the returned promise resolves after it. */
  private moveTo(next: SettledState): Promise<unknown> | undefined {
    const { state } = this;
    if (state.name === 'committing') {
      state.next = next;
      return state.ended;
    }
    if (state.name !== 'abandoned') this.state = next;
    return undefined;
  }

  private forward(connection: TrackedConnection, args: unknown[]): unknown {
    // Knex passes a callback. Only a promise shows the outcome here.
    if (hasCallback(args)) return respondWith(args, async (plain) => await this.forward(connection, plain));
    const { history } = this;
    history.unconfirmed += 1;
    const sent = connection.query(args);
    if (!(sent instanceof Promise)) return sent;
    return sent.then(
      (result: unknown) => {
        history.unconfirmed -= 1;
        history.statementError = undefined;
        return result;
      },
      (error: unknown) => {
        history.statementError ??= error;
        throw error;
      },
    );
  }

  private commit(connection: TrackedConnection, args: unknown[]): Promise<unknown> {
    const isByWork = this.state.name === 'working';
    const onTimeout = (): void => this.abandon(new DatabaseError(commitTimedOut, undefined));
    const cancelTimeout = afterRealTime(systemClock, commitTimeoutMs, onTimeout);
    const run = async (): Promise<unknown> => {
      const result = await ((isByWork ? undefined : this.pipeline?.commit(args)) ?? connection.query(args));
      if ((result as { readonly command?: unknown } | undefined)?.command !== 'ROLLBACK') return result;
      throw new DatabaseError('a statement of the transaction failed, so Postgres rolled it back', failedTransaction);
    };
    const leave = (): void => {
      cancelTimeout();
      if (this.state.name === 'committing') this.state = this.state.next;
    };
    const outcome = run().then(
      (result) => {
        leave();
        if (isByWork) this.history.isCommittedByWork = true;
        // What the library sends next, as from a hook, is not part of the transaction.
        else connection.detach?.();
        return result;
      },
      (error: unknown) => {
        leave();
        if (this.isAbandoned) throw this.failure?.error;
        this.history.statementError ??= error;
        const name = this.state.name === 'autocommitting' ? 'rolledBack' : isByWork ? 'failed' : 'revoked';
        this.state = { name, failure: this.failure ?? { error } };
        throw error;
      },
    );
    const ended = outcome.catch(() => undefined);
    this.state = { name: 'committing', ended, next: { name: isByWork ? 'autocommitting' : 'committed' } };
    return outcome;
  }

  private async sendAfterFailure({ name, failure }: FailedState, args: unknown[]): Promise<unknown> {
    const text = getStatementText(args[0]);
    if (rollbackPattern.test(text)) {
      const isLast = name === 'revoked' || name === 'abandoned';
      const result = await this.rollBack(failure).finally(() => isLast && this.connection?.detach?.());
      const rest = nextStatementPattern.exec(text)?.[1];
      return rest === undefined ? result : this.send([rest]);
    }
    // It has no effect that a rollback would undo, and is usually in a `finally`, where a refusal would replace the work's error.
    if (unlockPattern.test(text)) return this.rollBack(failure).then(() => this.connection?.query(args));
    if (name !== 'rolledBack') throw new DatabaseError(afterRollback, failedTransaction);
    // The work may be cleaning up its session, so the pool's next user must not get it.
    const { client } = this.connection ?? {};
    failure.rollback = this.rollBack(failure).finally(() => client?.end?.().catch(() => undefined));
    failure.rollback.catch(() => undefined);
    throw toOwnRollbackError(this.history.statementError);
  }

  /** Sends one ROLLBACK at most: a later one could end the connection's next transaction. */
  private rollBack(failure: Failure): Promise<unknown> {
    const { connection } = this;
    if (connection === undefined) return Promise.resolve(rollbackResult);
    const send = (): unknown => this.pipeline?.rollBack() ?? connection.rollBack?.() ?? connection.query(['ROLLBACK']);
    return (failure.rollback ??= Promise.resolve(send()));
  }
}

type State = SettledState | { readonly name: 'committing'; readonly ended: Promise<unknown>; next: SettledState };

type SettledState =
  { readonly name: 'opening' | 'working' | 'autocommitting' | 'finished' | 'committed' } | FailedState;

/** In `revoked` and `abandoned`, the next ROLLBACK is the library's, and the last statement of the transaction. */
interface FailedState {
  readonly name: 'rolledBack' | 'failed' | 'revoked' | 'abandoned';
  readonly failure: Failure;
}

interface Failure {
  readonly error: unknown;
  /** The outcome of the transaction's only ROLLBACK, once that is sent. */
  rollback?: Promise<unknown>;
}

interface History {
  info?: TransactionInfo;
  client?: object | undefined;
  isCommittedByWork: boolean;
  /** Statements that are not known to have succeeded. A cursor never is. */
  unconfirmed: number;
  /** The first error since the last statement that succeeded. */
  statementError?: unknown;
}

/** A tracker's access to the pg client of its transaction. */
export interface TrackedConnection {
  readonly client: TrackedClient;
  /** A pg `Pool`, for statements that come after the commit. */
  readonly pool: unknown;
  /** Takes the arguments of pg's `query()`. */
  query(args: unknown[]): unknown;
  /** Replaces the plain statement. */
  rollBack?(): Promise<unknown>;
  /** Stops passing the client's statements to the tracker. */
  detach?(): void;
}

interface TrackedClient {
  /** Missing in pg-native. */
  readonly connection?: { readonly stream?: { destroy(): void } };
  /** Missing in older versions of pg. */
  getTransactionStatus?(): unknown;
  end?(): Promise<void>;
}

/** Stands in for a connection that is back in its pool, so that nothing reaches its client. */
function createReleasedConnection({ pool }: TrackedConnection): TrackedConnection {
  const query = (args: unknown[]): unknown => refuse(args, afterRollback);
  return { client: {}, pool, query, rollBack: () => Promise.resolve(rollbackResult) };
}

/** The connection may be in its next transaction by now. */
function sendLate({ pool }: TrackedConnection, args: unknown[]): unknown {
  if (pool === undefined) return refuse(args, afterCommit);
  process.emitWarning(lateStatement, { code: 'STAN_LATE_STATEMENT' });
  return (pool as { query(...args: unknown[]): unknown }).query(...args);
}

function refuse(args: unknown[], message: string): unknown {
  return respondWith(args, () => Promise.reject(new DatabaseError(message, failedTransaction)));
}

/** In a `catch` or `finally`, this error replaces the one that made the work roll back, so it carries that. */
function toOwnRollbackError(cause: unknown): DatabaseError {
  if (cause === undefined) return new DatabaseError(afterRollback, failedTransaction);
  const message = `${afterRollback}; an earlier statement had failed: ${describeError(cause).message}`;
  return new DatabaseError(message, failedTransaction, { cause });
}

/** Generous, since a COMMIT runs deferred triggers and waits for synchronous standbys. */
const commitTimeoutMs = 600_000;

/** Tools such as sqlcommenter append a comment to every statement. */
const commitPattern = /^\s*(commit|end)(\s+(work|transaction))?([\s;]|\/\*((?!\*\/).)*\*\/)*$/is;
/** Not `ROLLBACK TO SAVEPOINT`. */
const rollbackPattern = /^\s*(rollback|abort)\b(?!(\s+(work|transaction))?\s+to\b)/i;
const nextStatementPattern = /^[\w\s]*;[\s;]*([a-z].*)/is;
const unlockPattern = /^\s*select\s+(pg_catalog\.)?pg_advisory_unlock(_shared|_all)?\s*\([^;]*[\s;]*$/i;

const rollbackResult = { command: 'ROLLBACK', rows: [] };

const afterRollback = 'the transaction was rolled back before this statement, since its handler has failed or ended it';
const afterCommit = 'the transaction was committed before this statement: await everything that a handler does';
const lateStatement =
  'a handler used its transaction after it had returned, so the statement ran outside of it: await everything that a handler does';
const commitTimedOut =
  'COMMIT got no response for 10 minutes, so its connection was closed; it may still have succeeded';
