import type { ConnectionGuard } from './connection-guard.js';
import { getStatementText } from './query-arguments.js';
import { transactionContext } from './transaction-context.js';

/**
 * Wraps `query()` of a client in an ORM's pool, since no ORM lets the store refuse a statement or see the reply to COMMIT. A
 * client that sends BEGIN while the store opens a transaction passes its statements to that transaction's guard, until
 * the transaction has ended. All other statements go straight through.
 */
export class WatchedClient {
  private guard: ConnectionGuard | undefined;
  private readonly query: (args: unknown[]) => unknown;

  private constructor(
    private readonly client: Queryable,
    private readonly pool: unknown,
  ) {
    // eslint-disable-next-line @typescript-eslint/unbound-method -- applied to the client
    const own = Object.hasOwn(client, 'query') ? client.query : undefined;
    // Looked up for each call, since tracing may patch the prototype later.
    this.query = (args) => (own ?? (Reflect.getPrototypeOf(client) as Queryable).query).apply(client, args);
    client.query = (...args) => {
      if (this.guard === undefined) this.attachIfBeginning(args[0]);
      return this.guard === undefined ? this.query(args) : this.guard.send(args);
    };
  }

  /**
   * Idempotent.
   * @param pool - a pg `Pool`, if the client is from one
   */
  static watch(client: object, pool?: unknown): WatchedClient {
    const known = watched.get(client) ?? new WatchedClient(client as Queryable, pool);
    watched.set(client, known);
    return known;
  }

  /** Call it when the client returns to its pool. */
  static release(client: object): void {
    watched.get(client)?.guard?.release();
  }

  attach(guard: ConnectionGuard): void {
    const detach = (): void => {
      if (this.guard === guard) this.guard = undefined;
    };
    let unconfirmed = 0;
    const confirm = (result: unknown): unknown => {
      unconfirmed -= 1;
      return result;
    };
    const query = (args: unknown[]): unknown => {
      unconfirmed += 1;
      const sent = this.query(args);
      // A cursor, or a statement with a callback, stays unconfirmed.
      return sent instanceof Promise ? sent.then(confirm) : sent;
    };
    const areAllConfirmed = (): boolean => unconfirmed === 0;
    guard.attach({ client: this.client as object, pool: this.pool, query, areAllConfirmed, detach });
    this.guard = guard;
  }

  private attachIfBeginning(statement: unknown): void {
    const guard = transactionContext.getStore();
    if (typeof guard !== 'object' || !guard.isOpening || !beginPattern.test(getStatementText(statement))) return;
    // A hook of the library has opened a second transaction, and either could be the store's.
    if (guard.isAttached) guard.attach(undefined);
    else this.attach(guard);
  }
}

const watched = new WeakMap<object, WatchedClient>();

const beginPattern = /^\s*(begin|start\s+transaction)\b/i;

interface Queryable {
  query(...args: unknown[]): unknown;
}
