import { ignoreRejection } from '../../../core/errors/describe.js';
import { afterRealTime, systemClock } from '../../../core/util/clock.js';
import { readOnlyTransaction } from '../database-error.js';
import type { TransactionTracker } from './transaction-tracker.js';
import { beginPattern } from './find-write.js';
import { findPipeline, PipelinedTransaction } from './pipelining.js';
import type { PipelineClient } from './pipelining.js';
import { getAnyStatementText, getStatementText, respondWith } from './query-arguments.js';
import { bindCallback, getActiveWatch, transactionContext } from './transaction-context.js';
import type { WriteWatch } from './write-watch.js';

/**
 * Wraps `query()` of a client in an ORM's pool, since no ORM lets the store refuse a statement or see the reply to COMMIT. A
 * client that sends BEGIN while the store opens a transaction passes its statements to that transaction's tracker, until
 * the transaction has ended. All other statements go straight through, unless they are writes of a handler whose
 * transaction has another client. Clients of other pools get only that check.
 *
 * On a client with the option `pipeline`, the store's BEGIN also starts a `PipelinedTransaction`.
 */
export class WatchedClient {
  private tracker: TransactionTracker | undefined;
  /** The latest transaction of the store that has begun here. It stays until the client returns to its pool. */
  private owner: TransactionTracker | undefined;
  /** The handler that has begun the client's current transaction, if any. */
  private begunBy: WriteWatch | undefined;
  /** Whether a BEGIN was sent since the client left its pool. */
  private hasBegun = false;
  /** The number of statements since the client left its pool. */
  private statements = 0;
  private releases = 0;
  /** Undefined unless an adapter has the client's pool. */
  private pool: object | undefined;
  private isPgPool = false;

  private constructor(private readonly client: Queryable) {}

  /** For a client of an adapter's pool. Idempotent. */
  static watch(client: object, pool: object, kind: 'pg' | 'knex'): void {
    const known = WatchedClient.of(client);
    if (known.pool !== undefined) return;
    known.pool = pool;
    known.isPgPool = kind === 'pg';
    known.wrapQuery(pool);
  }

  /** For a statement of any client. One of an adapter's pool has checked it already. */
  static sendIfAllowed(client: object, args: unknown[], send: Send): unknown {
    const known = WatchedClient.of(client);
    return known.pool === undefined ? known.sendOrRefuse(args, send) : send(args);
  }

  /** Whether the value is a client of an adapter's pool. */
  static isPooled(value: unknown): value is { query(text: string, values: unknown[]): Promise<unknown> } {
    return watched.get(value as object)?.pool !== undefined;
  }

  private static of(client: object): WatchedClient {
    return watched.getOrInsertComputed(client, () => new WatchedClient(client as Queryable));
  }

  /** Call it when the client returns to its pool. */
  static release(client: object): void {
    const known = watched.get(client);
    if (known === undefined) return;
    known.tracker?.release();
    findPipeline(client)?.end();
    known.owner = undefined;
    known.hasBegun = false;
    known.statements = 0;
    known.releases += 1;
  }

  private wrapQuery(pool: object): void {
    const { client } = this;
    // eslint-disable-next-line @typescript-eslint/unbound-method -- applied to the client
    const own = Object.hasOwn(client, 'query') ? client.query : undefined;
    // Looked up for each call, since tracing may patch the prototype later.
    const send: Send = (args) => (own ?? (Reflect.getPrototypeOf(client) as Queryable).query).apply(client, args);
    const sendChecked: Send = (args) => this.sendOrRefuse(args, send);
    const beginPipeline: Send = (args) => PipelinedTransaction.begin(client, pool, sendChecked, args);
    const query: Send = (args) => {
      const pipeline = findPipeline(client);
      if (pipeline !== undefined) return pipeline.send(args);
      const begins = this.tracker?.isOpening === true && PipelinedTransaction.canBegin(client, args[0]);
      return this.sendOrRefuse(args, begins ? beginPipeline : send);
    };
    client.query = (...args) => {
      if (this.tracker === undefined) this.attachIfBeginning(args[0], query);
      return this.tracker === undefined ? query(args) : this.tracker.send(args);
    };
  }

  private attach(tracker: TransactionTracker, query: Send): void {
    const detach = (): void => {
      if (this.tracker === tracker) this.tracker = undefined;
    };
    tracker.attach({ client: this.client, pool: this.isPgPool ? this.pool : undefined, query, detach });
    this.tracker = this.owner = tracker;
  }

  private sendOrRefuse(args: unknown[], send: Send): unknown {
    const watch = this.findForeignHandler();
    const text = getAnyStatementText(args[0]);
    const refusal = watch?.check(text, this.client, this.pool);
    this.statements += 1;
    if (refusal === undefined) {
      const refuse = watch?.checkHiddenWrite(getStatementText(args[0]), this.pool);
      if (refuse !== undefined && !this.isInTransaction())
        return respondWith(args, (statement) => this.sendReadOnly(statement, send, refuse));
      // No release of another pool's client is seen, so its transaction ends with the statement.
      if (this.hasBegun) this.hasBegun = this.pool !== undefined || !endPattern.test(text);
      else this.hasBegun = beginPattern.test(text);
      return send(bindCallback(args));
    }
    if (refusal.command === 'BEGIN' && this.statements === 1 && this.isPgPool) this.discardIfForgotten();
    return respondWith(args, () => Promise.reject(refusal));
  }

  private async sendReadOnly(args: unknown[], send: Send, refuse: () => Error): Promise<unknown> {
    try {
      await send(['BEGIN READ ONLY']);
      return await send(args);
    } catch (error) {
      throw (error as { readonly code?: unknown }).code === readOnlyTransaction ? refuse() : error;
    } finally {
      // After a `query_timeout`, the transaction would stay open for the client's next user.
      await (send(['COMMIT']) as Promise<unknown>).catch(() => ignoreRejection(this.client.end?.()));
    }
  }

  private isInTransaction(): boolean {
    const status = this.client.getTransactionStatus?.();
    return status === undefined ? this.hasBegun : status === 'T' || status === 'E';
  }

  /** Drizzle, like much hand-written code, never releases a client whose BEGIN has failed. */
  private discardIfForgotten(): void {
    const { client, releases } = this;
    afterRealTime(systemClock, releaseWithinMs, () => {
      if (this.releases !== releases || this.statements > 1) return;
      client.release?.(true);
      // The pool throws at a second release.
      client.release = () => undefined;
    });
  }

  /** The watched handler that is sending a statement, unless this is the client of its own transaction. */
  private findForeignHandler(): WriteWatch | undefined {
    const watch = getActiveWatch();
    // A pipelined transaction sends statements before the reply to its BEGIN.
    if (!this.isInTransaction() && findPipeline(this.client) === undefined) this.begunBy = watch;
    // A PrismaClient that no adapter has sends the statements of several transactions in the async context of one of them.
    return watch === this.begunBy && watch?.tracker !== this.owner ? watch : undefined;
  }

  private attachIfBeginning(statement: unknown, query: Send): void {
    const tracker = transactionContext.getStore()?.tracker;
    if (tracker?.isOpening !== true || !beginPattern.test(getStatementText(statement))) return;
    this.owner = tracker;
    // A hook of the library has opened a second transaction, and either could be the store's.
    if (tracker.isAttached) ambiguous.add(tracker);
    if (ambiguous.has(tracker)) tracker.attach(undefined);
    else this.attach(tracker, query);
  }
}

const watched = new WeakMap<object, WatchedClient>();

/** Transactions whose connection cannot be told from that of a hook. */
const ambiguous = new WeakSet<TransactionTracker>();

const releaseWithinMs = 100;

const endPattern = /^\s*(commit|end|rollback|abort)\b(?!.*\bto\b)/i;

/** Takes the arguments of pg's `query()`, and returns the same. */
type Send = (args: unknown[]) => unknown;

interface Queryable extends PipelineClient {
  query(...args: unknown[]): unknown;
  end?(): Promise<void>;
  release?: (destroy: boolean) => void;
}
