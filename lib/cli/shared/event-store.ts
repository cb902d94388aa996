import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Client } from 'pg';
import { errorText } from '../../core/errors/describe.js';
import type { EventRecords, RecordedEvent } from '../../core/event-records.js';
import type { MongoClientLike } from '../../stores/mongodb/adapters.js';
import { readEventRecords as readMongo } from '../../stores/mongodb/event-records.js';
import { isPrefix } from '../../stores/mongodb/mongo-event-store.options.js';
import { readEventRecords as readPostgres } from '../../stores/postgres/event-records.js';
import { isSchemaName } from '../../stores/postgres/postgres-event-store.options.js';
import { CommandError, UsageError } from './cli-io.js';

export interface EventStoreLocation {
  readonly url: string;
  /** The Postgres schema, or the MongoDB collection prefix. */
  readonly schema: string;
}

/** The state of an event in the store, for one service. */
export interface EventRecord {
  /** The service name, or its `inbox.consumer` option. */
  readonly service: string;
  readonly state: string;
}

/**
 * Looks up each event in the event store. Read-only.
 * @throws CommandError if the database has no event store or cannot be queried
 */
export async function readEventStore(
  location: EventStoreLocation,
  events: readonly RecordedEvent[],
): Promise<EventRecord[][]> {
  const read = /^mongodb(\+srv)?:/i.test(location.url) ? readFromMongo : readFromPostgres;
  const records = await read(location, events);
  return events.map((event, index) => describeRecords(records[index] ?? noRecords, event));
}

const noRecords: EventRecords = { inbox: [], parked: [], versions: [] };

/** Connection and query timeout. */
const timeoutMs = 10_000;

async function readFromPostgres(
  { url, schema }: EventStoreLocation,
  events: readonly RecordedEvent[],
): Promise<EventRecords[]> {
  if (!isSchemaName(schema))
    throw new UsageError('--schema takes the name that the event store was given: letters, digits, "_" and "-"');
  const client = await makePgClient(url);
  // Without a listener a connection error would end the process. The running query rejects as well.
  client.on('error', () => undefined);
  const read = async (text: string, values: unknown[]) =>
    (await client.query<Record<string, unknown>>(text, values)).rows;
  try {
    await client.connect();
    await client.query('BEGIN TRANSACTION READ ONLY');
    const records: EventRecords[] = [];
    for (const event of events) records.push(await readPostgres(read, schema, event));
    return records;
  } catch (error) {
    if ((error as { readonly code?: unknown }).code === undefinedTable)
      throw new CommandError(`the database has no event store in the schema "${schema}"; name it with --schema`);
    throw unreadable(error);
  } finally {
    await client.end().catch(() => undefined);
  }
}

const undefinedTable = '42P01';

async function makePgClient(url: string): Promise<Client> {
  const { default: pg } = await import('pg').catch((cause: unknown) => {
    throw new CommandError('--database needs the package pg; run: npm install pg', { cause });
  });
  // The password may contain a comma too.
  const [, authority = ''] = /^[a-z]+:\/\/([^/?]*)/i.exec(url) ?? [];
  if (authority.slice(authority.lastIndexOf('@') + 1).includes(','))
    throw new UsageError('--database takes one host, of the primary or a replica: it only reads; leave the others out');
  // A path names a Unix socket. pg would try to resolve any other string as a host name.
  if (!URL.canParse(url) && !url.startsWith('/'))
    throw new UsageError('--database takes a URL such as postgres://user@host:5432/orders');
  return new pg.Client({ connectionString: url, connectionTimeoutMillis: timeoutMs, query_timeout: timeoutMs });
}

async function readFromMongo(
  { url, schema }: EventStoreLocation,
  events: readonly RecordedEvent[],
): Promise<EventRecords[]> {
  if (!isPrefix(schema)) throw new UsageError('--schema takes the option "prefix" that the event store was given');
  const Client = findMongoClient();
  let client: InstanceType<MongoClientClass> | undefined;
  try {
    client = new Client(url, { serverSelectionTimeoutMS: timeoutMs, connectTimeoutMS: timeoutMs });
    await client.connect();
    const records: EventRecords[] = [];
    for (const event of events) {
      const found = await readMongo(client.db(), schema, event);
      if (found === undefined)
        throw new CommandError(
          `the database has no event store whose collections begin with "${schema}"; name the database at the end of the URL, ` +
            'and the prefix with --schema',
        );
      records.push(found);
    }
    return records;
  } catch (error) {
    throw error instanceof CommandError ? error : unreadable(error);
  } finally {
    await client?.close().catch(() => undefined);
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

function unreadable(error: unknown): CommandError {
  return new CommandError(`--database cannot be read: ${errorText(error)}`);
}

function describeRecords({ inbox, parked, versions }: EventRecords, event: RecordedEvent): EventRecord[] {
  const { subject, entity } = event;
  const ending = `/${subject}`;
  return [
    ...inbox.flatMap(({ consumer, id, handledAtMs }) => {
      // The default consumer name is "service/subject", and another subject may use the same ids.
      if (consumer.includes('/') && !consumer.endsWith(ending)) return [];
      const service = consumer.endsWith(ending) ? consumer.slice(0, -ending.length) : consumer;
      return [{ service, state: `handled ${new Date(handledAtMs).toISOString()}, recorded as ${id}` }];
    }),
    ...parked.map(({ consumer, stream, key, version, parkedAtMs, attempts, lastError }) => {
      const since = new Date(parkedAtMs).toISOString();
      const failed = attempts === 0 ? '' : `; failed ${attempts} times: ${lastError ?? ''}`;
      return {
        service: consumer,
        state: `parked since ${since}, as version ${version} of ${stream} ${key}${failed}`,
      };
    }),
    ...versions.map(({ consumer, stream, version: stored }) => {
      const name = `${stream} ${entity?.key ?? ''}`;
      const version = entity?.version ?? stored;
      if (stored === version) return { service: consumer, state: `handled as version ${stored} of ${name}` };
      // A later stored version does not prove that this one ran: mode "latest" skips late events.
      const outcome = stored > version ? 'is counted' : 'is not handled yet';
      return { service: consumer, state: `version ${version} ${outcome}: ${name} is at ${stored}` };
    }),
  ];
}
