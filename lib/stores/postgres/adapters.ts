import { EventEmitter } from 'node:events';

import { isUnfinished } from '../../core/errors/delivery.js';
import { DatabaseError, failedTransaction } from './database-error.js';
import { withScopedClient } from './scoped-client.js';
import { withSpareConnection } from './spare-connection.js';

/**
 * For a `Pool` of pg. The transaction that handlers get is its client.
 * @publicApi
 */
export function fromPg<Client extends PgClientLike>(pool: PgPoolLike<Client>): StanSql<Client> {
  guardIdleConnections(pool);
  const transaction = async <T>(work: (client: Client) => Promise<T>): Promise<T> => {
    const client = await pool.connect();
    let broken: Error | undefined;
    const markBroken = (error: Error) => (broken = error);
    // Without a listener a connection that Postgres ends between two statements would end the process.
    client.on?.('error', markBroken);
    try {
      await client.query('BEGIN ISOLATION LEVEL READ COMMITTED');
      const result = await withScopedClient(client, pool, work);
      const { command } = await client.query('COMMIT');
      if (command !== 'COMMIT')
        throw new DatabaseError('a statement of the transaction failed, so Postgres rolled it back', failedTransaction);
      return result;
    } catch (error) {
      // The handler would write on outside of the transaction, and a roll-back would wait for its statement.
      if (isUnfinished(error)) broken = error;
      // A connection that cannot roll back must not go back into the pool with its transaction open.
      else
        await client.query('ROLLBACK').catch((cause: unknown) => {
          broken = cause instanceof Error ? cause : new Error('the roll-back failed', { cause });
        });
      throw error;
    } finally {
      // The pool closes a broken connection, which may report another error: that one keeps its listener.
      if (broken === undefined) client.removeListener?.('error', markBroken);
      client.release(broken);
    }
  };
  return {
    transaction: (work) => withSpareConnection(pool, () => transaction(work)),
    query: async (client, text, values) => (await client.query(text, [...values])).rows,
  };
}

// Structural: none of these packages is loaded, and their versions are the app's affair.

/**
 * What an adapter is: a transaction, and a statement in it.
 * @publicApi
 */
export interface StanSql<Tx> {
  /**
   * Runs `work` in one READ COMMITTED transaction. Rejects with what `work` has rejected with, after the roll-back.
   */
  transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T>;
  /** Runs one statement with `$1`, `$2` … in it, and returns its rows (those of `RETURNING` for a write). */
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
 * For a `DataSource` of TypeORM. The transaction that handlers get is its `EntityManager`.
 * @publicApi
 */
export function fromTypeOrm<Manager extends TypeOrmManagerLike>(
  dataSource: TypeOrmDataSourceLike<Manager>,
): StanSql<Manager> {
  const query = async (manager: Manager, text: string, values: readonly unknown[]) =>
    toTypeOrmRows(await manager.query(text, [...values]));
  return {
    transaction: (work) => {
      // It has its pool only once it is initialized.
      const { driver } = dataSource as { readonly driver?: { readonly master?: unknown } };
      const run = () => transact((steps) => dataSource.transaction('READ COMMITTED', steps), work, query);
      return withSpareConnection(driver?.master, run);
    },
    query,
  };
}

/** For UPDATE and DELETE TypeORM gives `[rows, count]`. */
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
  /** Unit: milliseconds. Prisma's own default is 5 000: keep it above your slowest handler. */
  readonly timeout?: number;
  /** How long to wait for a connection. Unit: milliseconds. */
  readonly maxWait?: number;
}

/** @publicApi */
export interface PrismaClientLike<Tx extends PrismaTransactionLike> {
  $transaction<T>(
    work: (tx: Tx) => Promise<T>,
    options: PrismaTransactionOptions & { isolationLevel: 'ReadCommitted' },
  ): Promise<T>;
}

/**
 * For a `PrismaClient`. The transaction that handlers get is its interactive transaction.
 * @publicApi
 */
export function fromPrisma<Tx extends PrismaTransactionLike>(
  prisma: PrismaClientLike<Tx>,
  options: PrismaTransactionOptions = {},
): StanSql<Tx> {
  const query = async (tx: Tx, text: string, values: readonly unknown[]) =>
    (await tx.$queryRawUnsafe(text, ...values)) as readonly SqlRow[];
  return {
    transaction: (work) =>
      transact((steps) => prisma.$transaction(steps, { ...options, isolationLevel: 'ReadCommitted' }), work, query),
    query,
  };
}

/** @publicApi */
export interface DrizzleTransactionLike {
  execute(query: never): PromiseLike<unknown>;
}

/** @publicApi */
export interface DrizzleDatabaseLike<Tx extends DrizzleTransactionLike> {
  /** Its pool, if it has one. */
  readonly $client?: unknown;
  transaction<T>(work: (tx: Tx) => Promise<T>, config: { isolationLevel: 'read committed' }): Promise<T>;
}

/**
 * For a Postgres database of Drizzle. The transaction that handlers get is its own.
 *
 * Use `drizzle-orm/node-postgres`: postgres.js 3.4 ends the process if a connection is lost in a transaction.
 * @publicApi
 */
export function fromDrizzle<Tx extends DrizzleTransactionLike>(db: DrizzleDatabaseLike<Tx>): StanSql<Tx> {
  guardConnections(db.$client);
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const result = await tx.execute(drizzleQuery(text, values) as never);
    return (Array.isArray(result) ? result : (result as { rows: unknown }).rows) as readonly SqlRow[];
  };
  const workOrEnd = async <T>(tx: Tx, work: (tx: Tx) => Promise<T>): Promise<T> => {
    try {
      return await work(tx);
    } catch (error) {
      // Drizzle would run on its connection what the handler still writes, outside of the transaction.
      if (isUnfinished(error))
        await query(tx, 'SELECT pg_terminate_backend(pg_backend_pid())', []).catch(() => undefined);
      throw error;
    }
  };
  const begin = <T>(steps: (tx: Tx) => Promise<T>): Promise<T> =>
    db.transaction((tx) => scopeDrizzleClient(tx, db.$client, steps), { isolationLevel: 'read committed' });
  return {
    transaction: (work) => withSpareConnection(db.$client, () => transact(begin, (tx) => workOrEnd(tx, work), query)),
    query,
  };
}

/** The session of a transaction over a pool of pg has its client. */
async function scopeDrizzleClient<Tx, T>(tx: Tx, pool: unknown, steps: (tx: Tx) => Promise<T>): Promise<T> {
  const { session } = tx as { readonly session?: { client?: unknown } };
  const client = session?.client;
  if (session === undefined || !isEmitter(client) || !isEmitter(pool)) return steps(tx);
  return withScopedClient(client, pool, (scoped) => {
    session.client = scoped;
    return steps(tx);
  });
}

/** What Drizzle takes for a query of its own: something that gives its text and values. */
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
 * For a `Kysely` on Postgres. The transaction that handlers get is its `Transaction`.
 *
 * Kysely does not expose its pool. Give the pool a listener, `pool.on('error', () => undefined)`: without one, an idle connection that
 * Postgres ends, as in a restart, ends the process.
 * @publicApi
 */
export function fromKysely<Tx extends KyselyTransactionLike>(db: KyselyLike<Tx>): StanSql<Tx> {
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const { rows } = await tx.executeQuery(kyselyQuery(text, values) as never);
    return rows as readonly SqlRow[];
  };
  return {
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
  };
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
 * For a `Knex` on Postgres. The transaction that handlers get is its `Transaction`.
 * @publicApi
 */
export function fromKnex<Tx extends KnexTransactionLike>(knex: KnexLike<Tx>): StanSql<Tx> {
  const query = async (tx: Tx, text: string, values: readonly unknown[]) => {
    const named = Object.fromEntries(values.map((value, index) => [`v${index + 1}`, value]));
    const result = await tx.raw(text.replace(/\$(\d+)/g, ':v$1'), named as never);
    return (result as { rows: readonly SqlRow[] }).rows;
  };
  return {
    transaction: (work) =>
      transact((steps) => knex.transaction(steps, { isolationLevel: 'read committed' }), work, query),
    query,
  };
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
 * For a `MikroORM` of `@mikro-orm/postgresql`. The transaction that handlers get is an `EntityManager` of its own: what it has
 * persisted is flushed before the commit, and an injected `EntityManager` takes part in the same transaction.
 * @publicApi
 */
export function fromMikroOrm<Manager extends MikroOrmManagerLike>(orm: MikroOrmLike<Manager>): StanSql<Manager> {
  const query = async (manager: Manager, text: string, values: readonly unknown[]) => {
    const given: unknown[] = [];
    // Its places are `?`, in order: a value that the statement names twice is given twice.
    const positional = text.replace(/\$(\d+)/g, (_, number: string) => {
      given.push(values[Number(number) - 1]);
      return '?';
    });
    return (await manager.execute(positional, given, 'all')) as readonly SqlRow[];
  };
  return {
    transaction: (work) =>
      // The value of its enum: the enum itself is not ours to import.
      transact(
        (steps) => orm.em.fork().transactional(steps, { isolationLevel: 'read committed' as never }),
        work,
        query,
      ),
    query,
  };
}

/** @publicApi */
export interface TransactionHostLike<Tx> {
  readonly tx: Tx;
  withTransaction<T>(work: () => Promise<T>): Promise<T>;
}

/**
 * For a `TransactionHost` of @nestjs-cls/transactional: what injects it takes part in the transaction without an argument.
 * @param host - its adapter must be one for the database of the event store, at READ COMMITTED
 * @param query - runs one statement in its `tx`, as the other adapters do
 * @publicApi
 */
export function fromTransactionHost<Tx>(host: TransactionHostLike<Tx>, query: StanSql<Tx>['query']): StanSql<Tx> {
  return {
    transaction: (work) => transact((steps) => host.withTransaction(() => steps(host.tx)), work, query),
    query,
  };
}

/**
 * Runs `work` in a transaction of the app's library, and proves before the commit that it is sound: Postgres answers COMMIT after
 * a failed statement with a silent roll-back, so if a handler had swallowed that statement's error, its event would be acked and
 * its effects gone.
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
      throw error;
    }
  };
  try {
    return await begin(steps);
  } catch (error) {
    // If the roll-back fails as well, some libraries report only that.
    throw failure === undefined ? error : failure.error;
  }
}

/** Pools that have a listener for errors of idle connections. Without one a restart of Postgres ends the process. */
const idleGuardedPools = new WeakSet<object>();

/** The pool has removed such a connection, and opens another one when it needs it. */
function guardIdleConnections(pool: unknown): void {
  if (!isEmitter(pool) || idleGuardedPools.has(pool)) return;
  idleGuardedPools.add(pool);
  pool.on('error', () => undefined);
}

/** Pools whose connections have a listener for errors, which pg asks for while they are in use. */
const guardedPools = new WeakSet<object>();

/** Keeps a connection that Postgres ends in the middle of a transaction from ending the process; its next statement fails. */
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

/** Connections of Kysely whose client has a listener for errors. */
const guardedConnections = new WeakSet<object>();

/**
 * The same for a connection in a transaction of Kysely, which does not expose pg's client. pg hands its own connection
 * to a query that submits itself, and a listener there leads to the client.
 */
async function guardKyselyConnection(tx: KyselyTransactionLike): Promise<void> {
  await (tx as Partial<KyselyExecutorOwner>).getExecutor?.().provideConnection(async (connection) => {
    if (connection.constructor.name !== 'PostgresConnection' || guardedConnections.has(connection)) return;
    guardedConnections.add(connection);
    const submit = (inner: EventEmitter): Error => {
      findClient(inner)?.on('error', () => undefined);
      // pg sends nothing then, and goes on with the next query.
      return new Error('there is nothing to send');
    };
    await connection.executeQuery({ sql: { submit, handleError: () => undefined }, parameters: [] });
  });
}

/** The client that listens to a connection of pg: it passes notices on as its own. */
function findClient(connection: EventEmitter): EventEmitter | undefined {
  const [passOn] = connection.listeners('notice');
  const emit = Object.getOwnPropertyDescriptor(EventEmitter.prototype, 'emit');
  if (passOn === undefined || emit === undefined) return undefined;
  const clients: EventEmitter[] = [];
  const capture = function (this: EventEmitter): boolean {
    clients.push(this);
    return false;
  };
  // Nothing else can run until the real one is back.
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
