import { afterRealTime, systemClock } from '../../core/util/clock.js';
import type { TransactionTracker } from './transaction-tracker.js';
import { sendWatched } from './escaped-writes.js';
import { beginPattern } from './find-write.js';
import { getStatementText, respondWith } from './query-arguments.js';
import { transactionContext } from './transaction-context.js';
import { ignoreUnhandledRefusals } from './unhandled-refusals.js';
import type { WriteWatch } from './write-watch.js';

/**
 * Wraps `query()` of a client in an ORM's pool, since no ORM lets the store refuse a statement or see the reply to COMMIT. A
 * client that sends BEGIN while the store opens a transaction passes its statements to that transaction's tracker, until
 * the transaction has ended. All other statements go straight through, unless they are writes of a handler whose
 * transaction has another client.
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
  private readonly query: (args: unknown[]) => unknown;

  private constructor(
    private readonly client: Queryable,
    private readonly pool: object,
    private readonly isPgPool: boolean,
  ) {
    // eslint-disable-next-line @typescript-eslint/unbound-method -- applied to the client
    const own = Object.hasOwn(client, 'query') ? client.query : undefined;
    // Looked up for each call, since tracing may patch the prototype later.
    const send = (args: unknown[]): unknown =>
      (own ?? (Reflect.getPrototypeOf(client) as Queryable).query).apply(client, args);
    this.query = (args) => this.sendOrRefuse(args, send);
    client.query = (...args) => {
      if (this.tracker === undefined) this.attachIfBeginning(args[0]);
      return this.tracker === undefined ? this.query(args) : this.tracker.send(args);
    };
  }

  /** Idempotent. */
  static watch(client: object, pool: object, kind: 'pg' | 'knex'): void {
    if (!watched.has(client)) watched.set(client, new WatchedClient(client as Queryable, pool, kind === 'pg'));
  }

  /** Call it when the client returns to its pool. */
  static release(client: object): void {
    const known = watched.get(client);
    if (known === undefined) return;
    known.tracker?.release();
    known.owner = undefined;
    known.hasBegun = false;
    known.statements = 0;
    known.releases += 1;
  }

  private attach(tracker: TransactionTracker): void {
    const detach = (): void => {
      if (this.tracker === tracker) this.tracker = undefined;
    };
    tracker.attach({ client: this.client, pool: this.isPgPool ? this.pool : undefined, query: this.query, detach });
    this.tracker = this.owner = tracker;
  }

  private sendOrRefuse(args: unknown[], send: (args: unknown[]) => unknown): unknown {
    const watch = this.findForeignHandler();
    const text = getStatementText(args[0]);
    const refusal = watch?.check(text, this.pool);
    this.statements += 1;
    if (refusal === undefined) {
      this.hasBegun ||= beginPattern.test(text);
      return sendWatched(args, send, watch);
    }
    if (refusal.command === 'BEGIN' && this.statements === 1 && this.isPgPool) this.discardIfForgotten();
    ignoreUnhandledRefusals();
    return respondWith(args, () => Promise.reject(refusal));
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

  /** The running handler that is sending a statement, unless this is the client of its own transaction. */
  private findForeignHandler(): WriteWatch | undefined {
    const watch = transactionContext.getStore()?.watch;
    const status = this.client.getTransactionStatus?.();
    const isInTransaction = status === undefined ? this.hasBegun : status === 'T' || status === 'E';
    if (!isInTransaction) this.begunBy = watch;
    // Prisma sends the statements of several transactions in the async context of one of them.
    return watch?.isRunning === true && watch === this.begunBy && watch.tracker !== this.owner ? watch : undefined;
  }

  private attachIfBeginning(statement: unknown): void {
    const tracker = transactionContext.getStore()?.tracker;
    if (tracker?.isOpening !== true || !beginPattern.test(getStatementText(statement))) return;
    this.owner = tracker;
    // A hook of the library has opened a second transaction, and either could be the store's.
    if (tracker.isAttached) tracker.attach(undefined);
    else this.attach(tracker);
  }
}

const watched = new WeakMap<object, WatchedClient>();

const releaseWithinMs = 100;

interface Queryable {
  query(...args: unknown[]): unknown;
  release?: (destroy: boolean) => void;
  /** Missing in older versions of pg. */
  getTransactionStatus?(): unknown;
}
