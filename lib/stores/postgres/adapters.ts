import { AsyncResource } from 'node:async_hooks';
import { EventEmitter } from 'node:events';

import { isUnfinished } from '../../core/errors/delivery.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { DatabaseError, failedTransaction } from './database-error.js';
import { findPoolGetter, registerPool, wrapKnexPool, wrapPgPool } from './pools.js';
import type { PoolGetter } from './pools.js';
import { beginTransaction } from './pipelining.js';
import { withScopedClient } from './scoped-client.js';
import { SpareConnection, withoutQueueing } from './spare-connection.js';

/**
 * Adapter for a pg `Pool`. Handlers get a pool client as their transaction.
 * @publicApi
 */
export function fromPg<Client extends PgClientLike>(pool: PgPoolLike<Client>): StanSql<Client> {
  guardIdleConnections(pool);
  const transaction = async <T>(work: (client: Client) => Promise<T>): Promise<T> => {
    const client = await pool.connect();
    let broken: Error | undefined;
    const markBroken = (error: Error) => (broken = error);
    // Without a listener, the process would crash if Postgres closed the connection between two statements.
    client.on?.('error', markBroken);
    try {
      const result = await beginTransaction(client, pool, work);
      const { command } = await client.query('COMMIT');
      if (command !== 'COMMIT')
        throw new DatabaseError('a statement of the transaction failed, so Postgres rolled it back', failedTransaction);
      return result;
    } catch (error) {
      // The handler is still running: a rollback would wait for its statement, and its later writes would autocommit.
      if (isUnfinished(error)) broken = error;
      // If the rollback fails, the connection must not return to the pool with an open transaction.
      else
        await client.query('ROLLBACK').catch((cause: unknown) => {
          broken = cause instanceof Error ? cause : new Error('the rollback failed', { cause });
        });
      throw error;
    } finally {
      // A broken connection keeps the listener, because closing it may emit another error.
      if (broken === undefined) client.removeListener?.('error', markBroken);
      client.release(broken);
    }
  };
  return createAdapter(() => wrapPgPool(pool), {
    transaction,
    query: async (client, text, values) => (await client.query(text, [...values])).rows,
  });
}

// These types are structural, so none of the packages is imported and the app chooses the versions.

/**
 * A Postgres adapter: runs transactions and statements through the app's database library.
 * @publicApi
 */
export interface StanSql<Tx> {
  /** Runs `work` in one READ COMMITTED transaction. If `work` rejects, rolls back and rejects with the same error. */
  transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T>;
  /**
   * Runs one statement with the placeholders `$1`, `$2` …, and returns its rows (for a write, those of `RETURNING`).
   */
  query(tx: Tx, text: string, values: readonly unknown[]): Promise<readonly SqlRow[]>;
}

/** @publicApi */
export type SqlRow = Readonly<Record<string, unknown>>;

/** @publicApi */
export interface PgClientLike {
  query(text: string, values?: unknown[]): Promise<{ rows: SqlRow[]; command: string }>;
  release(error?: Error | boolean): void;
  on?(event: 'error', listener: (error: Error) => void): unknown;
  removeListener?(event: 'error', listener: (error: Error) => void): unknown;
}

/** @publicApi */
export interface PgPoolLike<Client extends PgClientLike> {
  connect(): Promise<Client>;
}

/** @publicApi */
export interface TypeOrmManagerLike {
  query(text: string, values?: unknown[]): Promise<unknown>;
}

/** @publicApi */
export interface TypeOrmDataSourceLike<Manager extends TypeOrmManagerLike> {
  transaction<T>(isolation: 'READ COMMITTED', work: (manager: Manager) => Promise<T>): Promise<T>;
}

/**
 * Adapter for a TypeORM `DataSource`. Handlers get an `EntityManager` as their transaction.
 * @publicApi
 */
export function fromTypeOrm<Manager extends TypeOrmManagerLike>(
  dataSource: TypeOrmDataSourceLike<Manager>,
): StanSql<Manager> {
  const query = async (manager: Manager, text: string, values: readonly unknown[]) =>
    toTypeOrmRows(await manager.query(text, [...values]));
  // The pool exists only after the data source has been initialized.
  const getPool = () => wrapPgPool((dataSource as { readonly driver?: { readonly master?: unknown } }).driver?.master);
  return createAdapter(getPool, {
    transaction: (work) => transact((steps) => dataSource.transaction('READ COMMITTED', steps), work, query),
    query,
  });
}

/** TypeORM returns `[rows, count]` for UPDATE and DELETE. */
function toTypeOrmRows(result: unknown): readonly SqlRow[] {
  if (!Array.isArray(result)) return [];
  const [first, second] = result as unknown[];
  const isPair = result.length === 2 && Array.isArray(first) && typeof second === 'number';
  return (isPair ? first : result) as SqlRow[];
}

/** @publicApi */
export interface PrismaTransactionLike {
  $queryRawUnsafe(text: string, ...values: unknown[]): Promise<unknown>;
}

/** @publicApi */
export interface PrismaTransactionOptions {
  /** Unit: milliseconds. Prisma's default is 5000; keep it above the duration of your slowest handler. */
  readonly timeout?: number;
  /** How long to wait for a connection. Unit: milliseconds. */
  readonly maxWait?: number;
  /** The pg `Pool` that was given to `PrismaPg`. With it the store keeps a connection free, and closes silent ones. */
  readonly pool?: object;
}

/** @publicApi */
export interface PrismaClientLike<Tx extends PrismaTransactionLike> {
  $transaction<T>(
    work: (tx: Tx) => Promise<T>,
    options: PrismaTransactionOptions & { isolationLevel: 'ReadCommitted' },
  ): Promise<T>;
}

/**
 * Adapter for a `PrismaClient`. Handlers get an interactive transaction.
 * @publicApi
 */
export function fromPrisma<Tx extends PrismaTransactionLike>(
  prisma: PrismaClientLike<Tx>,
  options: PrismaTransactionOptions = {},
): StanSql<Tx> {
  const { pool, ...limits } = options;
  const query = async (tx: Tx, text: string, values: readonly unknown[]) =>
    (await tx.$queryRawUnsafe(text, ...values)) as readonly SqlRow[];
  return createAdapter(readPoolOption(pool, 'fromPrisma()'), {
    transaction: (work) =>
      transact((steps) => prisma.$transaction(steps, { ...limits, isolationLevel: 'ReadCommitted' }), work, query),
    query,
  });
}

/** @publicApi */
export interface DrizzleTransactionLike {
  execute(query: never): PromiseLike<unknown>;
}

/** @publicApi */
export interface DrizzleDatabaseLike<Tx extends DrizzleTransactionLike> {
  /** The underlying pool or client. */
  readonly $client?: unknown;
  transaction<T>(work: (tx: Tx) => Promise<T>, config: { isolationLevel: 'read committed' }): Promise<T>;
}

/**
 * Adapter for a Drizzle Postgres database. Handlers get a Drizzle transaction.
 *
 * Use `drizzle-orm/node-postgres`: postgres.js 3.4 crashes the process if a connection is lost during a transaction.
 * @publicApi
 */
export function fromDrizzle<Tx extends DrizzleTransactionLike>(db: DrizzleDatabaseLike<Tx>): StanSql<Tx> {
  guardConnections(db.$client);
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const result = await tx.execute(drizzleQuery(text, values) as never);
    return (Array.isArray(result) ? result : (result as { rows: unknown }).rows) as readonly SqlRow[];
  };
  const begin = <T>(steps: (tx: Tx) => Promise<T>): Promise<T> =>
    db.transaction((tx) => scopeDrizzleClient(tx, db.$client, steps), { isolationLevel: 'read committed' });
  return createAdapter<Tx>(() => wrapPgPool(db.$client), {
    transaction: (work) => transact(begin, work, query),
    query,
  });
}

/** Over a pg pool, a Drizzle transaction keeps its client in `session.client`. */
async function scopeDrizzleClient<Tx, T>(tx: Tx, pool: unknown, steps: (tx: Tx) => Promise<T>): Promise<T> {
  const { session } = tx as { readonly session?: { client?: unknown } };
  const client = session?.client;
  if (session === undefined || !isEmitter(client) || !isEmitter(pool)) return steps(tx);
  return withScopedClient(client, pool, (scoped) => {
    session.client = scoped;
    return steps(tx);
  });
}

/** The minimal object that Drizzle accepts as a query. */
function drizzleQuery(text: string, values: readonly unknown[]): object {
  const statement = { toQuery: () => ({ sql: text, params: [...values] }), getSQL: () => statement };
  return statement;
}

/** @publicApi */
export interface KyselyTransactionLike {
  executeQuery(query: never): Promise<{ rows: readonly unknown[] }>;
}

/** @publicApi */
export interface KyselyLike<Tx extends KyselyTransactionLike> {
  transaction(): {
    setIsolationLevel(level: 'read committed'): { execute<T>(work: (tx: Tx) => Promise<T>): Promise<T> };
  };
}

/**
 * Adapter for `Kysely` on Postgres. Handlers get a Kysely `Transaction`.
 *
 * Kysely does not expose its pg `Pool`, so pass it as `pool`. The store then keeps a connection free, closes silent ones, and adds
 * the `error` listener without which the process crashes when Postgres closes an idle connection.
 * @publicApi
 */
export function fromKysely<Tx extends KyselyTransactionLike>(
  db: KyselyLike<Tx>,
  options: { readonly pool?: object } = {},
): StanSql<Tx> {
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const { rows } = await tx.executeQuery(kyselyQuery(text, values) as never);
    return rows as readonly SqlRow[];
  };
  return createAdapter<Tx>(readPoolOption(options.pool, 'fromKysely()'), {
    transaction: (work) =>
      transact(
        (steps) => db.transaction().setIsolationLevel('read committed').execute(steps),
        async (tx) => {
          await guardKyselyConnection(tx);
          return work(tx);
        },
        query,
      ),
    query,
  });
}

/** The shape of Kysely's `CompiledQuery.raw()`. */
function kyselyQuery(sql: string, values: readonly unknown[]): object {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
  return { sql, parameters: [...values], query, queryId: { queryId: 'nestjs-stan' } };
}

/** @publicApi */
export interface KnexTransactionLike {
  raw(text: string, bindings: never): PromiseLike<unknown>;
}

/** @publicApi */
export interface KnexLike<Tx extends KnexTransactionLike> {
  transaction<T>(work: (tx: Tx) => Promise<T>, config: { isolationLevel: 'read committed' }): Promise<T>;
}

/**
 * Adapter for `Knex` on Postgres. Handlers get a Knex `Transaction`.
 * @publicApi
 */
export function fromKnex<Tx extends KnexTransactionLike>(knex: KnexLike<Tx>): StanSql<Tx> {
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const named = Object.fromEntries(values.map((value, index) => [`v${index + 1}`, value]));
    const result = await tx.raw(text.replace(/\$(\d+)/g, ':v$1'), named as never);
    return (result as { rows: readonly SqlRow[] }).rows;
  };
  return createAdapter(() => wrapKnexPool(knex), {
    transaction: (work) =>
      transact((steps) => knex.transaction(steps, { isolationLevel: 'read committed' }), work, query),
    query,
  });
}

/** @publicApi */
export interface MikroOrmManagerLike {
  execute(text: string, values: unknown[], method: 'all'): Promise<unknown>;
}

/** @publicApi */
export interface MikroOrmLike<Manager extends MikroOrmManagerLike> {
  readonly em: {
    fork(): {
      transactional<T>(work: (manager: Manager) => Promise<T>, options: { isolationLevel: never }): Promise<T>;
    };
  };
}

/**
 * Adapter for `MikroORM` with `@mikro-orm/postgresql`. Handlers get a forked `EntityManager`, which is flushed before
 * the commit. An injected `EntityManager` joins the same transaction.
 * @publicApi
 */
export function fromMikroOrm<Manager extends MikroOrmManagerLike>(orm: MikroOrmLike<Manager>): StanSql<Manager> {
  const query = async (manager: Manager, text: string, values: readonly unknown[]) => {
    const given: unknown[] = [];
    // MikroORM uses positional `?` placeholders, so a value that is referenced twice is passed twice.
    const positional = text.replace(/\$(\d+)/g, (_, number: string) => {
      given.push(values[Number(number) - 1]);
      return '?';
    });
    return (await manager.execute(positional, given, 'all')) as readonly SqlRow[];
  };
  // MikroORM 6 runs on Knex.
  const em = () => orm.em as { getConnection?(type: 'write'): { getKnex?(): unknown } };
  return createAdapter(() => wrapKnexPool(em().getConnection?.('write').getKnex?.()), {
    transaction: (work) =>
      // A literal, because importing the enum would load MikroORM.
      transact(
        (steps) => orm.em.fork().transactional(steps, { isolationLevel: 'read committed' as never }),
        work,
        query,
      ),
    query,
  });
}

/** @publicApi */
export interface TransactionHostLike<Tx> {
  readonly tx: Tx;
  withTransaction<T>(work: () => Promise<T>): Promise<T>;
}

/**
 * Adapter for a `TransactionHost` of @nestjs-cls/transactional. Providers that inject the host join the transaction
 * implicitly.
 * @param host - must use the event store's database, at READ COMMITTED
 * @param query - runs one statement in the host's `tx`, such as `fromTypeOrm(dataSource).query`
 * @publicApi
 */
export function fromTransactionHost<Tx>(host: TransactionHostLike<Tx>, query: StanSql<Tx>['query']): StanSql<Tx> {
  const getPool = findPoolGetter(query);
  const queued = createAdapter<Tx>(getPool, {
    transaction: (work) => transact((steps) => runInHost(host, steps), work, query),
    query: (tx, text, values) => query(tx, text, values),
  });
  const isActive = () => (host as { isTransactionActive?(): boolean }).isTransactionActive?.() === true;
  // A call that joins the app's transaction already has a connection, for which the holders of the slots may be waiting.
  const transaction: StanSql<Tx>['transaction'] = (work) =>
    isActive() ? withoutQueueing(() => queued.transaction(work)) : queued.transaction(work);
  return registerPool({ ...queued, transaction }, getPool);
}

/**
 * When a transaction ends, the host gives its async context the app's plain connection as `tx`. A handler that is still running
 * would autocommit its later writes there, so its context gets the rolled-back transaction again.
 */
async function runInHost<Tx, T>(host: TransactionHostLike<Tx>, steps: (tx: Tx) => Promise<T>): Promise<T> {
  let restoreTransaction: (() => void) | undefined;
  try {
    return await host.withTransaction(() => {
      const { tx } = host;
      return steps(tx).catch((error: unknown) => {
        // @nestjs-cls/transactional 3.3 has no public method for this.
        const restore = (): void => (host as { setTxInstance?(tx: Tx): void }).setTxInstance?.(tx);
        if (isUnfinished(error)) restoreTransaction = AsyncResource.bind(restore);
        throw error;
      });
    });
  } finally {
    restoreTransaction?.();
  }
}

/** Completes an adapter with what the store does about its pool. */
function createAdapter<Tx>(getPool: PoolGetter, sql: StanSql<Tx>): StanSql<Tx> {
  const spare = new SpareConnection(getPool);
  return registerPool<StanSql<Tx>>(
    { ...sql, transaction: (work) => spare.run((steps) => sql.transaction(steps), work) },
    getPool,
  );
}

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
function readPoolOption(given: unknown, owner: string): PoolGetter {
  if (given === undefined) return Object.assign(() => undefined, { hiddenBy: owner });
  const pool = wrapPgPool(given);
  if (pool === undefined) throw new InvalidOptionError('pool', 'a Pool of pg', given, { owner });
  guardConnections(given);
  return () => pool;
}

/**
 * Runs `work` in a transaction of the app's library, and checks before the commit that it has not been aborted. After a
 * failed statement Postgres turns COMMIT into a silent rollback, so a handler that swallowed the error would have its
 * event acked and its writes lost.
 */
async function transact<Tx, T>(
  begin: (steps: (tx: Tx) => Promise<T>) => Promise<T>,
  work: (tx: Tx) => Promise<T>,
  query: StanSql<Tx>['query'],
): Promise<T> {
  let failure: { readonly error: unknown } | undefined;
  const steps = async (tx: Tx) => {
    try {
      const result = await work(tx);
      await query(tx, 'SELECT 1 AS sound', []);
      return result;
    } catch (error) {
      failure = { error };
      if (isUnfinished(error)) await endSession(tx, query).catch(() => undefined);
      throw error;
    }
  };
  try {
    return await begin(steps);
  } catch (error) {
    // If the rollback fails too, some libraries report only the rollback's error.
    throw failure === undefined ? error : failure.error;
  }
}

/** For a handler that is still running: a statement that it queues behind the library's ROLLBACK would autocommit. */
async function endSession<Tx>(tx: Tx, query: StanSql<Tx>['query']): Promise<void> {
  // Under a `TransactionHost`, the connection may not have an error listener yet.
  if (isEmitter(tx)) tx.on('error', () => undefined);
  await guardKyselyConnection(tx as KyselyTransactionLike);
  await query(tx, 'SELECT pg_terminate_backend(pg_backend_pid())', []);
}

/** Pools with a listener for errors of idle connections. Without one, a Postgres restart crashes the process. */
const idleGuardedPools = new WeakSet<object>();

/** The error can be ignored: the pool has already dropped the connection, and opens a new one on demand. */
function guardIdleConnections(pool: unknown): void {
  if (!isEmitter(pool) || idleGuardedPools.has(pool)) return;
  idleGuardedPools.add(pool);
  pool.on('error', () => undefined);
}

/** Pools whose checked-out connections have the error listener that pg requires. */
const guardedPools = new WeakSet<object>();

/** Prevents a crash when Postgres closes a connection during a transaction. The next statement fails instead. */
function guardConnections(pool: unknown): void {
  guardIdleConnections(pool);
  if (!isEmitter(pool) || guardedPools.has(pool)) return;
  guardedPools.add(pool);
  const guarded = new WeakSet<object>();
  pool.on('acquire', (client) => {
    if (!isEmitter(client) || guarded.has(client)) return;
    guarded.add(client);
    client.on('error', () => undefined);
  });
}

/** Kysely connections whose pg client has an error listener. */
const guardedConnections = new WeakSet<object>();

/**
 * Like {@link guardConnections} for Kysely, which does not expose the pg client. pg passes its protocol connection to a
 * custom query's `submit()`, and one of that connection's listeners leads to the client.
 */
async function guardKyselyConnection(tx: KyselyTransactionLike): Promise<void> {
  await (tx as Partial<KyselyExecutorOwner>).getExecutor?.().provideConnection(async (connection) => {
    if (connection.constructor.name !== 'PostgresConnection' || guardedConnections.has(connection)) return;
    guardedConnections.add(connection);
    const submit = (inner: EventEmitter): Error => {
      findClient(inner)?.on('error', () => undefined);
      // When `submit()` returns an error, pg sends nothing and continues with the next query.
      return new Error('there is nothing to send');
    };
    await connection.executeQuery({ sql: { submit, handleError: () => undefined }, parameters: [] });
  });
}

/** Finds the client of a pg connection by capturing `this` when the client re-emits a notice. */
function findClient(connection: EventEmitter): EventEmitter | undefined {
  const [passOn] = connection.listeners('notice');
  const emit = Object.getOwnPropertyDescriptor(EventEmitter.prototype, 'emit');
  if (passOn === undefined || emit === undefined) return undefined;
  const clients: EventEmitter[] = [];
  const capture = function (this: EventEmitter): boolean {
    clients.push(this);
    return false;
  };
  // The patch is synchronous, so no other code can observe it.
  Object.defineProperty(EventEmitter.prototype, 'emit', { ...emit, value: capture });
  try {
    (passOn as (message: object) => void)({});
  } finally {
    Object.defineProperty(EventEmitter.prototype, 'emit', emit);
  }
  return clients[0];
}

/** The part of Kysely that is used here (kysely 0.27 and 0.28). */
interface KyselyExecutorOwner {
  getExecutor(): {
    provideConnection(
      work: (connection: { executeQuery(query: object): Promise<unknown> }) => Promise<void>,
    ): Promise<void>;
  };
}

interface Emitter {
  on(event: string, listener: (argument: unknown) => void): unknown;
}

function isEmitter(value: unknown): value is Emitter {
  return typeof value === 'object' && value !== null && typeof (value as Partial<Emitter>).on === 'function';
}
