import { tryInspect } from '../../core/delivery/failures/classify-failure.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { setImmediate } from '../../core/util/clock.js';
import type { MongoDatabase, MongoSession } from './driver.js';

/**
 * Adapter for a `MongoClient` of the official driver. Handlers get a `ClientSession` as their transaction.
 * @param database - the database for the store's collections; defaults to the one in the client's URL
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 * @publicApi
 */
export function fromMongo<Session>(client: MongoClientLike<Session>, database?: string): StanMongo<Session> {
  const isClient = hasMethods(client, ['connect', 'startSession', 'db']);
  if (!isClient) throw new InvalidOptionError('client', 'a MongoClient', client, { owner: 'fromMongo()' });
  let connected: Promise<unknown> | undefined;
  const connect = () =>
    client.connect().catch((error: unknown) => {
      connected = undefined;
      throw error;
    });
  return {
    connect: async () => {
      // Connect only once: a second call would reopen a client that the app has closed.
      await (connected ??= connect());
      return { client, database: client.db(database) };
    },
    run: (_session, work) => work(),
  };
}

/**
 * Adapter for a mongoose `Connection`. Handlers get a `ClientSession` as their transaction. With
 * `mongoose.set('transactionAsyncLocalStorage', true)`, models use it automatically. Handlers with `inbox` or `version` start
 * only if that setting is `true`, or `false` for an app that passes every session by hand.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 * @publicApi
 */
export function fromMongoose<Session>(connection: MongooseConnectionLike<Session>): StanMongo<Session> {
  if (!hasMethods(connection, ['getClient', 'startSession'])) throw notAConnection('a Connection', connection);
  const mongoose = connection.base as Mongoose | undefined;
  const getStorage = () => mongoose?.transactionAsyncLocalStorage;
  const version = mongoose?.version ?? '';
  const crashesOnEndedSession = Number.parseInt(version, 10) < 9;
  return {
    connect: async () => {
      if (!isOpen(connection)) await untilOpen(connection);
      return { client: connection.getClient() as MongoClientLike<Session>, database: connection.db };
    },
    run: (session, work) => {
      const storage = getStorage();
      if (storage === undefined) return work();
      const own = session as MongoSession;
      const implicit = {
        get session(): MongoSession {
          return crashesOnEndedSession && own.hasEnded === true ? deferEndedError(own) : own;
        },
      };
      return storage.run(implicit, work);
    },
    // Since mongoose 5.10.
    ...(hasMethods(connection, ['transaction']) && { withSession: (work) => withMongooseSession(connection, work) }),
    getImplicitSessionError: () => {
      // A stub has no `get()`, and that of a version without the setting throws.
      if (mongoose?.get === undefined || tryInspect(() => mongoose.get?.(implicitSessions)) !== undefined)
        return undefined;
      const conflict =
        'is not set, so the models of a handler with inbox or version would write outside of its transaction, and a retry ' +
        `would repeat those writes; call mongoose.set('${implicitSessions}', true) before the start (mongoose 7.8, 8.5.1 ` +
        'or later), or set it to false if you pass the session to every operation';
      return new InvalidOptionError(implicitSessions, 'true or false', undefined, { owner: 'mongoose', conflict });
    },
    getImplicitSessionWarning: () => {
      if (getStorage() === undefined)
        return (
          "call mongoose.set('transactionAsyncLocalStorage', true) (mongoose 7.8, 8.5.1 or later), or pass the session from " +
          '@StanTransaction() to each operation'
        );
      return /^8\.(4\.|5\.0$)/.test(version)
        ? `upgrade mongoose ${version} to 8.5.1 or later, since its insertMany() ignores transactionAsyncLocalStorage`
        : undefined;
    },
  };
}

const implicitSessions = 'transactionAsyncLocalStorage';

/**
 * Takes the session from `connection.transaction()`, which marks documents as unsaved again if its callback fails. Otherwise
 * `save()` would write nothing in the next attempt. The store still commits and retries by itself.
 */
async function withMongooseSession<Session, T>(
  connection: MongooseConnectionLike<Session>,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  // During a failover, mongoose would give up after `bufferTimeoutMS`, with an error that does not allow a retry.
  if (connection.readyState !== connected) await (connection.db as MongoDatabase).command({ ping: 1 });
  const owner = connection as unknown as { transaction(work: (session: Session) => Promise<void>): Promise<unknown> };
  return new Promise<T>((resolve, reject) => {
    const run = async (session: Session): Promise<void> => {
      await leaveTransaction(session as MongoSession);
      try {
        resolve(await work(session));
      } catch (error) {
        // After mongoose has reset the documents, but without waiting for its rollback on a server that may be down.
        setImmediate(reject, error);
        // Without the label for which the driver would repeat the callback.
        throw new Error('the transaction has failed', { cause: error });
      }
    };
    owner.transaction(run).catch((error: unknown) => setImmediate(reject, error));
  });
}

/** Sends nothing, since neither transaction has had an operation. */
async function leaveTransaction(session: MongoSession): Promise<void> {
  await session.abortTransaction();
  // With `timeoutMS`, mongodb 6 gives all operations within `withTransaction()` one deadline, until such a call returns.
  await session.withTransaction(() => session.abortTransaction());
}

/**
 * Before mongoose 9, `insertMany()` throws outside of its promise if its session has ended, which crashes the process. This
 * view of the session shows that it has ended only once the driver has begun the operation, so that the driver rejects it.
 */
function deferEndedError(session: MongoSession): MongoSession {
  const view = Object.create(session, { hasEnded: { value: false, configurable: true } }) as MongoSession;
  view.inTransaction = () => {
    Reflect.deleteProperty(view, 'hasEnded');
    return false;
  };
  return view;
}

// These types are structural, so neither package is imported and the app chooses the versions.

/**
 * A MongoDB adapter: provides the app's client, and makes the session available to handlers.
 * @publicApi
 */
export interface StanMongo<Session> {
  /** Resolves once the client is connected. `database` holds the store's collections. */
  connect(): Promise<{ readonly client: MongoClientLike<Session>; readonly database: unknown }>;
  /** Runs `work` with `session` as the library's implicit session, if the library supports that. */
  run<T>(session: Session, work: () => Promise<T>): Promise<T>;
  /**
   * Runs `work` with a new session that has no transaction, and settles like it. `work` commits and ends the session. Without
   * this method the session comes from the client.
   */
  withSession?<T>(work: (session: Session) => Promise<T>): Promise<T>;
  /** Fails the start of handlers with `inbox` or `version` if the app has not chosen how operations get the session. */
  getImplicitSessionError?(): Error | undefined;
  /** Says what to do if the library could pass the session implicitly, but is not set up to. */
  getImplicitSessionWarning?(): string | undefined;
}

/** The part of a `MongoClient` that `fromMongo()` needs. @publicApi */
export interface MongoClientLike<Session> {
  connect(): Promise<unknown>;
  startSession(): Session;
  db(name?: string): unknown;
}

/** The part of a mongoose `Connection` that `fromMongoose()` needs. @publicApi */
export interface MongooseConnectionLike<Session> {
  readonly db?: unknown;
  readonly readyState?: number;
  /** The `Mongoose` of the connection. */
  readonly base?: unknown;
  getClient(): unknown;
  startSession(): Promise<Session>;
  /** Since mongoose 6. */
  asPromise?(): Promise<unknown>;
}

interface Mongoose {
  readonly version?: string;
  readonly transactionAsyncLocalStorage?: SessionStorage;
  get?(option: string): unknown;
}

/** The `AsyncLocalStorage` from which mongoose models read their implicit session. */
interface SessionStorage {
  run<T>(store: { readonly session: unknown }, work: () => T): T;
}

/** `db` stays set while the server is down, once the connection has been open. */
function isOpen({ db }: MongooseConnectionLike<unknown>): boolean {
  return db !== undefined && db !== null;
}

const [connected, connecting] = [1, 2];

async function untilOpen(connection: MongooseConnectionLike<unknown>): Promise<void> {
  await connection.asPromise?.();
  if (connection.readyState === connecting) {
    const emitter = connection as { once?(event: string, listener: (error?: unknown) => void): unknown };
    await new Promise<void>((resolve, reject) => {
      emitter.once?.('open', () => resolve());
      emitter.once?.('error', reject);
    });
  }
  if (!isOpen(connection)) throw notAConnection('an open Connection: await mongoose.connect(url) first', connection);
}

function notAConnection(expected: string, found: unknown): InvalidOptionError {
  return new InvalidOptionError('connection', expected, found, { owner: 'fromMongoose()' });
}

function hasMethods(value: unknown, names: readonly string[]): boolean {
  return names.every((name) => typeof (value as Record<string, unknown> | undefined)?.[name] === 'function');
}
