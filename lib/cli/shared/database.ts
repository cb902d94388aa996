import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Client } from 'pg';
import { errorText } from '../../core/errors/describe.js';
import { redactServerUrl } from '../../core/errors/redact.js';
import type { MongoClientLike } from '../../stores/mongodb/adapters.js';
import type { MongoDatabase } from '../../stores/mongodb/driver.js';
import { isPrefix } from '../../stores/mongodb/mongo-event-store.options.js';
import { isSchemaName } from '../../stores/postgres/postgres-event-store.options.js';
import { CommandError, UsageError } from './cli-io.js';

export interface EventStoreLocation {
  readonly url: string;
  /** The Postgres schema, or the MongoDB collection prefix. */
  readonly schema: string;
}

type Access = 'read' | 'write';

export function isMongoUrl(url: string): boolean {
  return /^mongodb(\+srv)?:/i.test(url);
}

/**
 * Lets `work` query the event store in Postgres, and disconnects afterwards.
 * @throws CommandError if the database has no event store, or a query fails
 */
export async function withPostgres<T>(
  { url, schema }: EventStoreLocation,
  access: Access,
  work: (query: (text: string, values: unknown[]) => Promise<Record<string, unknown>[]>) => Promise<T>,
): Promise<T> {
  if (!isSchemaName(schema))
    throw new UsageError('--schema takes the name that the event store was given: letters, digits, "_" and "-"');
  const client = await createPgClient(url, access);
  // Without a listener a connection error would end the process. The running query rejects as well.
  client.on('error', () => undefined);
  try {
    await client.connect();
    if (access === 'read') await client.query('BEGIN TRANSACTION READ ONLY');
    return await work(async (text, values) => (await client.query<Record<string, unknown>>(text, values)).rows);
  } catch (error) {
    if ((error as { readonly code?: unknown }).code === undefinedTable)
      throw new CommandError(`the database has no event store in the schema "${schema}"; name it with --schema`);
    throw toCommandError(error, access);
  } finally {
    await client.end().catch(() => undefined);
  }
}

/** Like {@link withPostgres}, for MongoDB. */
export async function withMongo<T>(
  { url, schema }: EventStoreLocation,
  access: Access,
  work: (database: unknown) => Promise<T>,
): Promise<T> {
  if (!isPrefix(schema)) throw new UsageError('--schema takes the option "prefix" that the event store was given');
  const Client = findMongoClient();
  const client = createClient(
    url,
    () => new Client(url, { serverSelectionTimeoutMS: timeoutMs, connectTimeoutMS: timeoutMs }),
  );
  try {
    await client.connect();
    const database = client.db() as MongoDatabase;
    if ((await database.collection(`${schema}.migrations`, {}).findOne({})) === null)
      throw new CommandError(
        `the database has no event store whose collections begin with "${schema}"; name the database at the end of the URL, ` +
          'and the prefix with --schema',
      );
    return await work(database);
  } catch (error) {
    throw toCommandError(error, access);
  } finally {
    await client.close().catch(() => undefined);
  }
}

/** The timeout for connecting, and for each read. */
const timeoutMs = 10_000;

const undefinedTable = '42P01';

async function createPgClient(url: string, access: Access): Promise<Client> {
  const { default: pg } = await import('pg').catch((cause: unknown) => {
    throw new CommandError('--database needs the package pg; run: npm install pg', { cause });
  });
  // The password may contain a comma too.
  const [, authority = ''] = /^[a-z]+:\/\/([^/?]*)/i.exec(url) ?? [];
  if (authority.slice(authority.lastIndexOf('@') + 1).includes(','))
    throw new UsageError(
      `--database takes one host (${access === 'read' ? 'the primary or a replica' : 'the primary'}); leave the others out`,
    );
  // A path names a Unix socket. pg would try to resolve any other string as a host name.
  if (!URL.canParse(url) && !url.startsWith('/'))
    throw new UsageError('--database takes a URL such as postgres://user@host:5432/orders');
  // Deleting millions of rows takes minutes.
  const queryTimeout = access === 'read' ? { query_timeout: timeoutMs } : {};
  return createClient(
    url,
    () => new pg.Client({ connectionString: url, connectionTimeoutMillis: timeoutMs, ...queryTimeout }),
  );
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
  } catch {
    throw invalid;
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

function toCommandError(error: unknown, access: Access): CommandError {
  if (error instanceof CommandError) return error;
  return new CommandError(`--database cannot be ${access === 'read' ? 'read' : 'changed'}: ${errorText(error)}`);
}
