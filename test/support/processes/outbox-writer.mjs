// An instance of a service with an outbox, from the built package: `node outbox-writer.mjs '{"url":…}'`. Its writers append an id
// to the list of a key and add its event in one transaction, and roll a tenth back. They stop at the first line on stdin.
import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { NestFactory } from '@nestjs/core';
import { StanModule, StanOutbox } from 'nestjs-stan';

const { url, clusterId, broker, service, subject, database, keys, writers, pauseMs } = JSON.parse(process.argv[2]);
const driver = broker === 'jetstream' ? (await import('nestjs-stan/jetstream')).jetstream() : undefined;
const { store, transaction, record } = await { postgres: onPostgres, mongodb: onMongo }[database.kind](database);

// Like an app's own transaction, it does not wake the relay.
async function onPostgres({ url: connectionString, schema }) {
  const { fromPg, PostgresEventStore } = await import('nestjs-stan/postgres');
  const { default: pg } = await import('pg');
  const sql = fromPg(new pg.Pool({ connectionString, max: 10 }));
  const append = `INSERT INTO ${schema}.ledger AS l VALUES ($1, ARRAY[$2]) ON CONFLICT (key) DO UPDATE SET ids = l.ids || EXCLUDED.ids`;
  return {
    store: new PostgresEventStore(sql, { schema }),
    transaction: (work) => sql.transaction(work),
    record: (client, key, id) => client.query(append, [key, id]),
  };
}

async function onMongo({ url: address, name }) {
  const { fromMongo, MongoEventStore } = await import('nestjs-stan/mongodb');
  const { MongoClient } = await import('mongodb');
  const client = new MongoClient(address, { directConnection: true });
  const ledger = client.db(name).collection('ledger');
  const mongoStore = new MongoEventStore(fromMongo(client, name));
  return {
    store: mongoStore,
    // It ends the transactions that killed instances have left open, for which withTransaction() would wait a minute.
    transaction: (work) => mongoStore.transaction(work),
    record: (session, key, id) => ledger.updateOne({ _id: key }, { $push: { ids: id } }, { upsert: true, session }),
  };
}

const module = StanModule.forRoot({ service, servers: url, clusterId, driver, store, outbox: true, outboxRelay: true });
const app = await NestFactory.createApplicationContext(module, { logger: ['fatal'] });
const outbox = app.get(StanOutbox);

let isWriting = true;
async function write() {
  while (isWriting) {
    const key = `k${Math.floor(Math.random() * keys)}`;
    await transaction(async (tx) => {
      const id = randomUUID();
      // Before the write that locks the key, as with an ORM that flushes last.
      await outbox.add(tx, subject, { id, key }, { id, key });
      await record(tx, key, id);
      if (Math.random() < 0.1) throw new Error('rolled back');
    }).catch(() => undefined);
    await pause(pauseMs);
  }
}

const writing = Promise.all(Array.from({ length: writers }, write));
process.stdout.write('ready\n');
process.stdin.once('data', async () => {
  isWriting = false;
  await writing;
  process.stdout.write('stopped\n');
});
process.stdin.once('end', () => process.exit());
