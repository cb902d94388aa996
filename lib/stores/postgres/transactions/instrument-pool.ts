import { ignoreErrors, isEmitter } from './connection-errors.js';
import { hasLostStatement } from './lost-statements.js';
import type { PipelineClient } from './pipelining.js';
import { bindCallback } from './transaction-context.js';
import { WatchedClient } from './watched-client.js';

/*
 * The ORMs return a connection to the pool even if their ROLLBACK has timed out, and its next user would commit the open
 * transaction. So a connection stays in their pools only if it is idle and outside a transaction. Their clients are also
 * watched, so that a transaction of the store can track its statements.
 */

/** Applies that rule and {@link watchPgPool} to a pg `Pool`. Idempotent. */
export function instrumentPgPool(pool: unknown): void {
  if (!isEmitter(pool) || instrumentedPools.has(pool)) return;
  instrumentedPools.add(pool);
  watchPgPool(pool);
  // The pool drops a client that is ending.
  pool.on('release', (error: Error | boolean | null | undefined, client: PgClientState) => {
    const isDropped = Boolean(error);
    if (!isDropped && isInDoubt(client)) close(client);
  });
}

/** Applies that rule to Knex's pool. Idempotent. */
export function instrumentKnexPool(pool: unknown): void {
  if (!isEmitter(pool) || instrumentedPools.has(pool)) return;
  instrumentedPools.add(pool);
  pool.on('acquireSuccess', (_eventId: unknown, connection: object) => {
    ignoreErrors(connection);
    WatchedClient.watch(connection, pool, 'knex');
  });
  pool.on('release', (connection: KnexConnection) => {
    WatchedClient.release(connection);
    if (connection.__knex__disposed !== undefined) return;
    if (isInDoubt(connection))
      discardKnexConnection(connection, new Error('it was released during a statement or a transaction'));
    else if (hasLostStatement(connection))
      discardKnexConnection(connection, new Error('it has lost a prepared statement'));
  });
}

export function discardKnexConnection(connection: KnexConnection, reason: Error): void {
  // The pool drops a connection with this mark, which Knex itself sets only after the socket has closed.
  connection.__knex__disposed = reason;
  close(connection);
}

/**
 * Watches the clients of a pg `Pool`, closes those that have lost a prepared statement, and keeps a lost connection from crashing
 * the process. Idempotent.
 */
export function watchPgPool(pool: unknown): void {
  if (!isEmitter(pool) || watchedPools.has(pool)) return;
  watchedPools.add(pool);
  ignoreErrors(pool);
  // A new client can emit `error` before the promise of `connect()` has resolved, so only `acquire` is early enough.
  pool.on('acquire', (client: object) => {
    ignoreErrors(client);
    WatchedClient.watch(client, pool, 'pg');
  });
  pool.on('release', (_error: unknown, client: PgClientState) => {
    WatchedClient.release(client);
    if (hasLostStatement(client)) close(client);
  });
  const target = pool as unknown as {
    readonly options?: { readonly max?: unknown };
    connect: (...args: unknown[]) => unknown;
  };
  // The `connect` of a mock must remain its spy.
  if (typeof target.options?.max !== 'number') return;
  // `pool.query()` passes a callback to `connect()`, and sends its statement from there.
  const own = Object.hasOwn(pool, 'connect') ? target.connect : undefined;
  // Looked up for each call, since tracing may patch the prototype later.
  target.connect = (...args) =>
    (own ?? (Reflect.getPrototypeOf(pool) as typeof target).connect).apply(pool, bindCallback(args));
}

function isInDoubt(client: PgClientState): boolean {
  const status = client.getTransactionStatus?.();
  // Between a statement's error and the server's next message, the client is neither ready nor busy.
  const isBusy = client.readyForQuery === false && client._activeQuery !== null;
  // During a statement, pg-native reports `null`.
  return isBusy || (status !== undefined && status !== 'I');
}

function close(client: PgClientState): void {
  client.end?.().catch(() => undefined);
  // With the option `pipeline`, pg would wait for the running statement.
  if (client.pipeline === true) client.connection?.stream?.destroy();
}

const instrumentedPools = new WeakSet<object>();
const watchedPools = new WeakSet<object>();

interface PgClientState extends PipelineClient {
  readonly readyForQuery?: boolean;
  readonly _activeQuery?: unknown;
  end?(): Promise<void>;
}

export interface KnexConnection extends PgClientState {
  __knex__disposed?: unknown;
}
