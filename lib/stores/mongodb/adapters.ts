import { InvalidOptionError } from '../../core/errors/options.js';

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
 * `mongoose.set('transactionAsyncLocalStorage', true)`, models use it automatically.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 * @publicApi
 */
export function fromMongoose<Session>(connection: MongooseConnectionLike<Session>): StanMongo<Session> {
  if (!hasMethods(connection, ['getClient', 'startSession'])) throw notAConnection('a Connection', connection);
  return {
    connect: async () => {
      if (!isOpen(connection)) await untilOpen(connection);
      return { client: connection.getClient() as MongoClientLike<Session>, database: connection.db };
    },
    run: (session, work) => {
      const base = connection.base as { transactionAsyncLocalStorage?: SessionStorage } | undefined;
      const storage = base?.transactionAsyncLocalStorage;
      return storage === undefined ? work() : storage.run({ session }, work);
    },
  };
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
}

/** @publicApi */
export interface MongoClientLike<Session> {
  connect(): Promise<unknown>;
  startSession(): Session;
  db(name?: string): unknown;
}

/** @publicApi */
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

/** The `AsyncLocalStorage` from which mongoose models read their implicit session. */
interface SessionStorage {
  run<T>(store: { readonly session: unknown }, work: () => T): T;
}

/** `db` stays set while the server is down, once the connection has been open. */
function isOpen({ db }: MongooseConnectionLike<unknown>): boolean {
  return db !== undefined && db !== null;
}

const connecting = 2;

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
