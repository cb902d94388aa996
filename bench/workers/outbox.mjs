// One instance of a service that publishes through an outbox in Postgres.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

import { Test } from '@nestjs/testing';
import { ClientStan, StanModule, StanOutbox } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';

import { PollingOutbox } from '../clients/polling-outbox.mjs';
import { getRetainedBytes, startMeter, uniqueName } from '../harness/meter.mjs';

const keys = Array.from({ length: 500 }, () => randomUUID());
const writerCount = 8;

/** Measures how fast a relay empties an outbox that already holds `count` events. */
export async function drainBacklog({ count, samplesMemory = false, ...setup }) {
  const service = await openService(setup);
  // One connection per quarter of the keys, so that the fillers' commits do not reorder a key.
  const fill = async (filler) => {
    for (let first = filler; first < count; first += 400) {
      await service.transaction(async (tx) => {
        for (let index = first; index < Math.min(count, first + 400); index += 4) await service.add(tx, index);
      });
    }
  };
  await Promise.all([0, 1, 2, 3].map(fill));
  await service.pool.query(`ANALYZE ${service.table}`);
  let peakBytes = 0;
  const sampler = samplesMemory
    ? setInterval(() => (peakBytes = Math.max(peakBytes, getRetainedBytes())), 200)
    : undefined;
  const stop = startMeter();
  await service.start();
  await service.whenEmpty();
  const result = stop(count);
  clearInterval(sampler);
  const megabytes = Math.max(peakBytes, getRetainedBytes()) / 1e6;
  await service.close();
  return { ...result, megabytes };
}

/** Measures transactions that each write one row and one event, until the last event is published. */
export async function writeConcurrently({ count, ...setup }) {
  const service = await openService(setup);
  await service.pool.query('CREATE TABLE orders (id integer PRIMARY KEY, ticket uuid NOT NULL)');
  await service.start();
  let next = 0;
  const write = async () => {
    for (let index = next++; index < count; index = next++) {
      await service.transaction(async (tx) => {
        await tx.query('INSERT INTO orders VALUES ($1, $2)', [index, keys[index % keys.length]]);
        await service.add(tx, index);
      });
      service.afterCommit();
    }
  };
  const stop = startMeter();
  await Promise.all(Array.from({ length: writerCount }, write));
  await service.whenEmpty();
  const result = stop(count);
  await service.close();
  return result;
}

/** Both relays publish through the same client, and each round gets an empty schema. */
async function openService({ relay, broker, database, subject }) {
  const schema = uniqueName().replaceAll('-', '_');
  const pool = new pg.Pool({
    connectionString: database.url,
    max: writerCount + 4,
    options: `-c search_path=${schema}`,
  });
  await pool.query(`CREATE SCHEMA ${schema}`);
  const sql = fromPg(pool);
  const transaction = (work) => sql.transaction(work);
  const store = relay === 'StanOutbox' ? new PostgresEventStore(sql, { schema }) : undefined;
  // Otherwise the app's start would create the inbox tables while it is timed.
  await store?.prepare();
  const options = {
    service: uniqueName(),
    servers: broker.url,
    clusterId: broker.clusterId,
    ...(broker.kind === 'jetstream' && { driver: jetstream() }),
    ...(store !== undefined && { store, outbox: true, outboxRelay: true }),
  };
  const app = await Test.createTestingModule({ imports: [StanModule.forRoot(options)] }).compile();
  const client = app.get(ClientStan);
  await client.connect();
  const polling = relay === 'StanOutbox' ? undefined : new PollingOutbox(pool, client);
  await polling?.createTable();
  const outbox = polling ?? app.get(StanOutbox);
  const table = `${schema}.outbox`;
  return {
    pool,
    table,
    transaction,
    add(tx, index) {
      const key = keys[index % keys.length];
      return outbox.add(tx, subject, { id: index, ticketId: key, price: 20 }, { key });
    },
    afterCommit: () => polling?.kick(),
    async start() {
      await app.init();
      polling?.start(transaction);
    },
    async whenEmpty() {
      while ((await pool.query(`SELECT FROM ${table} LIMIT 1`)).rowCount > 0) await sleep(20);
    },
    async close() {
      await polling?.stop();
      await app.close();
      await pool.query(`DROP SCHEMA ${schema} CASCADE`);
      await pool.end();
    },
  };
}
