import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Pool, PoolClient } from 'pg';
import { AdminError } from '../../core/errors/admin.js';
import { describeFileError, redactServerUrl } from '../../core/errors/redact.js';
import type { StoreAdmin } from '../../core/store/store-admin.js';
import { isDoneWithin } from '../../core/util/clock.js';
import { fromMongo } from '../../stores/mongodb/adapters.js';
import type { MongoClientLike } from '../../stores/mongodb/adapters.js';
import type { MongoDatabase } from '../../stores/mongodb/driver.js';
import { isPrefix } from '../../stores/mongodb/mongo-event-store.options.js';
import { createMongoAdmin } from '../../stores/mongodb/store-admin.js';
import { fromPg } from '../../stores/postgres/adapters/pg.js';
import type { ReadRows } from '../../stores/postgres/records/event-records.js';
import { isSchemaName } from '../../stores/postgres/postgres-event-store.options.js';
import { createPostgresAdmin } from '../../stores/postgres/store-admin.js';
import { CommandError, UsageError } from './cli-io.js';

export interface DatabaseFlags {
  readonly database: string;
  /** The Postgres schema, or the MongoDB collection prefix. */
  readonly schema: string;
  /** Lifts the time limit of queries, since deleting millions of rows takes minutes. */
  readonly hasSlowQueries?: boolean | undefined;
}

interface DatabaseLocation extends Omit<DatabaseFlags, 'database'> {
  readonly url: string;
}

/** An event store for the option `stores` of `StanAdmin`. It connects on first use, and again after an outage. */
export interface Database {
  openAdmin(queryTimeoutMs?: number): StoreAdmin;
  close(): Promise<void>;
}

/** @throws UsageError for an invalid URL or schema, CommandError if the driver is not installed */
export async function openDatabase(location: DatabaseLocation): Promise<Database> {
  return /^mongodb(\+srv)?:/i.test(location.url) ? openMongo(location) : openPostgres(location);
}

/** Gives `work` the store of `--database`, if there is one, and closes it afterwards. */
export async function withStores<T>(
  { database: url, schema = '', hasSlowQueries }: Partial<DatabaseFlags>,
  work: (stores: readonly Database[]) => Promise<T>,
): Promise<T> {
  const database = url === undefined ? undefined : await openDatabase({ url, schema, hasSlowQueries });
  try {
    return await work(database === undefined ? [] : [database]);
  } finally {
    await database?.close();
  }
}

export function describeMissingOutbox(schema: string): string {
  return `the database has no outbox in the schema or with the prefix "${schema}"; check the URL and --schema`;
}

const name = 'the database';

/** The timeout for connecting, and for each query. */
const timeoutMs = 10_000;

const closeTimeoutMs = 1_000;

const undefinedTable = '42P01';

async function openPostgres(location: DatabaseLocation): Promise<Database> {
  const { schema } = location;
  if (!isSchemaName(schema))
    throw new UsageError('--schema takes the name that the event store was given: letters, digits, "_" and "-"');
  const pool = await createPool(location);
  const busy = new Set<PoolClient>();
  // Without a listener a connection error would end the process. The running query rejects as well.
  pool.on('error', () => undefined);
  pool.on('acquire', (client) => busy.add(client)).on('release', (_error, client) => busy.delete(client));
  const query: ReadRows = async (text, values) => {
    try {
      return (await pool.query<Record<string, unknown>>(text, values)).rows;
    } catch (cause) {
      if ((cause as { readonly code?: unknown }).code !== undefinedTable) throw cause;
      const message = `the database has no event store in the schema "${schema}"; name it with --schema`;
      throw new AdminError('STAN_NOT_FOUND', message, { cause });
    }
  };
  const getStore = async () =>
    new (await import('../../stores/postgres/postgres-event-store.js')).PostgresEventStore(fromPg(pool), { schema });
  return {
    openAdmin: () => ({ ...createPostgresAdmin(query, schema, getStore), name }),
    close: async () => {
      // `end()` would wait for a query that has no response.
      for (const client of busy) void client.end().catch(() => undefined);
      await pool.end().catch(() => undefined);
    },
  };
}

function openMongo({ url, schema: prefix, hasSlowQueries = false }: DatabaseLocation): Database {
  if (!isPrefix(prefix)) throw new UsageError('--schema takes the option "prefix" that the event store was given');
  const Client = findMongoClient();
  // By default the driver waits forever on a silent connection, and a few of those block all later queries.
  const queryTimeout = hasSlowQueries ? {} : { socketTimeoutMS: timeoutMs };
  const options = { serverSelectionTimeoutMS: timeoutMs, connectTimeoutMS: timeoutMs, ...queryTimeout };
  const client = createClient(url, () => new Client(url, options));
  const mongo = fromMongo(client);
  let hasStore = false;
  const getDatabase = async (): Promise<unknown> => {
    const database = (await mongo.connect()).database as MongoDatabase;
    hasStore ||= (await database.collection(`${prefix}.migrations`, {}).findOne({})) !== null;
    if (hasStore) return database;
    throw new AdminError(
      'STAN_NOT_FOUND',
      `the database has no event store whose collections begin with "${prefix}"; name the database at the end of the URL, ` +
        'and the prefix with --schema',
    );
  };
  // Loaded on demand, because it imports Nest.
  const getStore = async () =>
    new (await import('../../stores/mongodb/mongo-event-store.js')).MongoEventStore(mongo, { prefix });
  return {
    openAdmin: (queryTimeoutMs) => ({ ...createMongoAdmin(getDatabase, prefix, getStore, queryTimeoutMs), name }),
    // The driver ends its sessions on the server first, which takes half a minute if the server is silent.
    close: async () => {
      await isDoneWithin(closeTimeoutMs, client.close());
    },
  };
}

async function createPool({ url, hasSlowQueries = false }: DatabaseLocation): Promise<Pool> {
  const { default: pg } = await import('pg').catch((cause: unknown) => {
    throw new CommandError('--database needs the package pg; run: npm install pg', { cause });
  });
  // The password may contain a comma too.
  const [, authority = ''] = /^[a-z]+:\/\/([^/?]*)/i.exec(url) ?? [];
  if (authority.slice(authority.lastIndexOf('@') + 1).includes(','))
    throw new UsageError('--database takes one host (the primary, or a replica for reading); leave the others out');
  // A path names a Unix socket. pg would try to resolve any other string as a host name.
  if (!URL.canParse(url) && !url.startsWith('/'))
    throw new UsageError('--database takes a URL such as postgres://user@host:5432/orders');
  const queryTimeout = hasSlowQueries ? {} : { query_timeout: timeoutMs };
  const config = { connectionString: url, connectionTimeoutMillis: timeoutMs, ...queryTimeout };
  // A pool would parse the URL only when it connects.
  createClient(url, () => new pg.Client(config));
  return new pg.Pool({ ...config, max: 3 });
}

/**
 * Keeps a malformed URL's password out of the output. The drivers quote such a URL in their errors or, after an
 * unescaped "/", "?" or "#", take parts of the password for the host or the database name.
 */
function createClient<DatabaseClient>(url: string, create: () => DatabaseClient): DatabaseClient {
  const invalid = new UsageError(
    `--database is not a valid URL: "${redactServerUrl(url)}"; check its options, and percent-encode the password`,
  );
  // A query parameter may contain an "@", as in Azure's user names.
  const afterAuthority = url.replace(/^[\w+]+:\/\/[^/?#]*/, '').replace(/\?\w+=.*/s, '');
  if (/@|^\/\/.*:/.test(afterAuthority) && !url.startsWith('/')) throw invalid;
  try {
    return create();
  } catch (error) {
    // pg reads the files of sslrootcert, sslcert and sslkey while it parses the URL.
    const { syscall, path, message } = error as NodeJS.ErrnoException;
    if (syscall === undefined) throw invalid;
    const reason = path === undefined ? message : describeFileError(path, error);
    throw new UsageError(`a TLS file in the URL of --database cannot be read: ${reason}`);
  }
}

type MongoClientClass = new (
  url: string,
  options: object,
) => MongoClientLike<unknown> & { readonly close: () => Promise<void> };

/** Loads the driver of the app in the working directory; mongoose bundles its own. */
function findMongoClient(): MongoClientClass {
  const require = createRequire(join(process.cwd(), 'package.json'));
  const sources = [
    () => require('mongodb') as { MongoClient: MongoClientClass },
    () => (require('mongoose') as { mongo: { MongoClient: MongoClientClass } }).mongo,
  ];
  let cause: unknown;
  for (const load of sources) {
    try {
      return load().MongoClient;
    } catch (error) {
      cause = error;
    }
  }
  const remedy = 'run it in the folder of an app that has one of them, or run: npm install mongodb';
  throw new CommandError(`--database needs the package mongodb or mongoose; ${remedy}`, { cause });
}
