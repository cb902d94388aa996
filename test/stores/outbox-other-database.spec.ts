import { Logger } from '@nestjs/common';
import { MongoClient } from 'mongodb';
import type { NewOutboxEvent, OutboxStore, StanEventStore } from 'nestjs-stan';
import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { createLibraries } from '../support/postgres/adapters.js';
import { startPostgres, usePostgres } from '../support/postgres/use-postgres.js';
import { isSlowHashWarning } from '../support/stan-app.js';
import { startTcpProxy } from '../support/tcp-proxy.js';

const event = {
  id: '1',
  subject: 'orders',
  headerText: '',
  payload: Buffer.from('{}'),
  addedAtMs: 0,
} as NewOutboxEvent;
let warnings: unknown[];

beforeEach(() => {
  warnings = [];
  const spy = vi.spyOn(Logger.prototype, 'warn').mockImplementation((text) => {
    if (!isSlowHashWarning(text)) warnings.push(text);
  });
  return () => spy.mockRestore();
});

async function open(store: StanEventStore): Promise<OutboxStore> {
  await store.prepare();
  const outbox = store.openOutbox!('orders', () => undefined);
  await outbox.prepare();
  return outbox;
}

describe('an outbox event in a transaction of another Postgres pool', () => {
  const postgres = usePostgres();
  const { adapters, createPool } = createLibraries(cleanUpAfterTest);
  const tenant = postgres.schema();
  beforeAll(() => postgres.pool.query(`CREATE DATABASE ${tenant}`));

  it.each(Object.keys(adapters))('is rejected with %s until that database has had a relay', async (name) => {
    const schema = postgres.schema();
    const createStore = async (url: string) => new PostgresEventStore(await adapters[name](url), { schema });
    const [own, same] = [await createStore(postgres.url), await createStore(postgres.url)];
    const other = await createStore(Object.assign(new URL(postgres.url), { pathname: tenant }).href);
    const otherOutbox = await open(other);
    const outbox = await open(own);
    const adds = [(tx) => outbox.add(tx, event), (tx) => outbox.addMany!(tx, [event])];
    for (const add of adds) {
      for (const store of [own, same]) await store.transaction(add);
      // The transaction commits, as if the app had caught the error.
      const error = await other.transaction((tx) => add(tx).catch((cause: unknown) => cause));
      expect(error).toMatchObject({
        code: 'STAN_INVALID_OPTION',
        message: expect.stringContaining(`database "${tenant}"`),
      });
    }
    expect(await outbox.stats(Date.now())).toMatchObject({ waiting: 4 });
    expect(await otherOutbox.stats(Date.now())).toMatchObject({ waiting: 0 });

    await otherOutbox.round(async (round) => round.recordHeartbeat?.(1));
    for (const add of adds) await other.transaction(add);
    expect(await otherOutbox.stats(Date.now())).toMatchObject({ waiting: 2 });
    expect(warnings).toEqual([]);
  });

  it("is rejected in the store's own transaction if a wrapper of its pool has routed that elsewhere", async () => {
    const schema = postgres.schema();
    const tenantPool = createPool(Object.assign(new URL(postgres.url), { pathname: tenant }).href);
    await open(new PostgresEventStore(fromPg(tenantPool), { schema }));
    let target = postgres.pool;
    const sql = fromPg({ connect: () => target.connect() }, { pool: postgres.pool });
    const store = new PostgresEventStore(sql, { schema });
    const outbox = await open(store);
    await store.transaction((tx) => outbox.add(tx, event));
    target = tenantPool;
    await expect(store.transaction((tx) => outbox.add(tx, event))).rejects.toThrow(`database "${tenant}"`);
    expect(await outbox.stats(Date.now())).toMatchObject({ waiting: 1 });
  });

  it('is rejected on another server with the same database name, unless the store has moved there too', async () => {
    const server = await startPostgres();
    cleanUpAfterTest(server.stop);
    const standby = createPool(server.url);
    const schema = postgres.schema();
    const other = new PostgresEventStore(fromPg(standby), { schema });
    const otherOutbox = await open(other);
    let sql = fromPg(postgres.pool);
    const moving = {
      transaction: (work) => sql.transaction(work),
      query: (tx, text, values) => sql.query(tx, text, values),
    };
    const outbox = await open(new PostgresEventStore(moving, { schema }));
    await expect(other.transaction((tx) => outbox.add(tx, event))).rejects.toThrow('another server');
    sql = fromPg(standby);
    await other.transaction((tx) => outbox.add(tx, event));
    expect(await otherOutbox.stats(Date.now())).toMatchObject({ waiting: 1 });
  });
});

describeWithMongo('an outbox event in a MongoDB transaction', () => {
  const mongo = useMongo();
  const createStore = (client: MongoClient) => new MongoEventStore(fromMongo(client, mongo.database()));

  it("goes to the store's database without a warning if the transaction writes to another database", async () => {
    const outbox = await open(createStore(mongo.client));
    const orders = await mongo.client.db(mongo.database()).createCollection('orders');
    const work = (session) => orders.insertOne({}, { session }).then(() => outbox.add(session, event));
    await mongo.client.withSession((session) => session.withTransaction(work));
    expect(await outbox.stats(Date.now())).toMatchObject({ waiting: 1 });
    expect(warnings).toEqual([]);
  });

  it('is rejected by the driver and logs one warning if the session is for other hosts', async () => {
    const outbox = await open(createStore(mongo.client));
    const proxy = await startTcpProxy(() => Number(new URL(mongo.server.url).port));
    const other = new MongoClient(`mongodb://127.0.0.1:${proxy.port}/?directConnection=true`);
    cleanUpAfterTest(() => other.close());
    const add = () => other.withSession((session) => session.withTransaction(() => outbox.add(session, event)));
    await expect(add()).rejects.toThrow('same MongoClient');
    await expect(add()).rejects.toThrow('same MongoClient');
    expect(warnings).toEqual([expect.stringContaining(`a client for "127.0.0.1:${proxy.port}"`)]);
  });
});
