import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { MongoClient } from 'mongodb';
import type { StanEventStore } from 'nestjs-stan';
import { fromMongo, MongoEventStore } from 'nestjs-stan/mongodb';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';
import { MongoServer } from '../../support/mongodb/use-mongodb.js';

/** One cell's database. The test reaches it directly, and the service through a proxy. */
export interface Database {
  readonly kind: 'postgres' | 'mongodb';
  readonly port: number;
  readonly store: StanEventStore;
  urlAt(port: number): string;
  /** The ids that handlers have written, once per write. */
  readEffects(): Promise<number[]>;
  setReadOnly(isReadOnly: boolean): Promise<void>;
  /** Ends the operations with which the service has filled its pool, if only the server can. */
  endBlockingOperations(): Promise<void>;
  close(): Promise<void>;
}

export async function createPostgresDatabase(serverUrl: string, name: string): Promise<Database> {
  const administer = async (...statements: string[]) => {
    const client = new pg.Client(serverUrl);
    await client.connect();
    try {
      for (const statement of statements) await client.query(statement);
    } finally {
      await client.end();
    }
  };
  await administer(`CREATE DATABASE "${name}"`);
  const port = Number(new URL(serverUrl).port);
  const urlAt = (at: number) => Object.assign(new URL(serverUrl), { port: String(at), pathname: `/${name}` }).href;
  const pool = new pg.Pool({
    connectionString: urlAt(port),
    max: 1,
    application_name: 'test',
    options: '-c default_transaction_read_only=off',
  });
  await pool.query('CREATE TABLE effects (id int)');
  return {
    kind: 'postgres',
    port,
    store: new PostgresEventStore(fromPg(pool)),
    urlAt,
    readEffects: async () => (await pool.query('SELECT id FROM effects')).rows.map(({ id }) => id),
    // As in a failover, connections to the standby stay open and read-only when the primary is back.
    setReadOnly: (isReadOnly) =>
      administer(
        `ALTER DATABASE "${name}" SET default_transaction_read_only = ${isReadOnly}`,
        `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
          WHERE ${isReadOnly} AND datname = '${name}' AND application_name <> 'test'`,
      ),
    endBlockingOperations: () => Promise.resolve(),
    close: () => pool.end(),
  };
}

export const startMongo = () => MongoServer.start({ args: ['--setParameter', 'enableTestCommands=1'] });

const notWritablePrimary = 10_107;

/** Starts a server of its own unless one is given, since a server has only one fail point for commands. */
export async function createMongoDatabase(shared: MongoServer | undefined, name: string): Promise<Database> {
  const server = shared ?? (await startMongo());
  const urlAt = (port: number) => `mongodb://127.0.0.1:${port}/?directConnection=true`;
  const client = await new MongoClient(urlAt(server.port)).connect();
  const admin = client.db('admin');
  const effects = await client.db(name).createCollection<{ id: number }>('effects');
  const failCommands = ['insert', 'update', 'delete', 'findAndModify', 'bulkWrite', 'create', 'createIndexes'];
  return {
    kind: 'mongodb',
    port: server.port,
    store: new MongoEventStore(fromMongo(client, name)),
    urlAt,
    readEffects: async () => (await effects.find().toArray()).map(({ id }) => id),
    setReadOnly: async (isReadOnly) => {
      const data = { failCommands, errorCode: notWritablePrimary, appName: name };
      await admin.command({ configureFailPoint: 'failCommand', mode: isReadOnly ? 'alwaysOn' : 'off', data });
    },
    endBlockingOperations: async () => {
      const { inprog } = await admin.command({ currentOp: 1, 'command.comment': name });
      for (const { opid } of inprog) await admin.command({ killOp: 1, op: opid });
    },
    close: async () => {
      await client.close();
      if (shared === undefined) await server.close();
    },
  };
}

/** Makes a JetStream stream reject every event, as a full one does, or accept events again. */
export async function setStreamReadOnly(url: string, subject: string, isReadOnly: boolean): Promise<void> {
  const connection = await connect({ servers: url });
  try {
    const { streams } = await jetstreamManager(connection);
    await streams.update(await streams.find(subject), { max_msg_size: isReadOnly ? 1 : -1 });
  } finally {
    await connection.close();
  }
}
