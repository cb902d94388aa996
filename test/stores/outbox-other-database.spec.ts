import { Logger } from '@nestjs/common';
import { MongoClient } from 'mongodb';
import type { NewOutboxEvent, OutboxStore, StanEventStore } from 'nestjs-stan';
import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore } from 'nestjs-stan/postgres';
import { beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { createLibraries } from '../support/postgres/adapters.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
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
  const { adapters } = createLibraries(cleanUpAfterTest);
  const tenant = postgres.schema();
  beforeAll(() => postgres.pool.query(`CREATE DATABASE ${tenant}`));

  it.each(Object.keys(adapters))('is stored with %s, and logs one warning if the database differs', async (name) => {
    const schema = postgres.schema();
    const createStore = async (url: string) => new PostgresEventStore(await adapters[name](url), { schema });
    const [own, same] = [await createStore(postgres.url), await createStore(postgres.url)];
    const other = await createStore(Object.assign(new URL(postgres.url), { pathname: tenant }).href);
    const otherOutbox = await open(other);
    for (const add of [(outbox, tx) => outbox.add(tx, event), (outbox, tx) => outbox.addMany(tx, [event])]) {
      const outbox = await open(own);
      for (const store of [own, same]) await store.transaction((tx) => add(outbox, tx));
      expect(warnings).toEqual([]);
      for (const store of [other, other]) await store.transaction((tx) => add(outbox, tx));
      expect(warnings.splice(0)).toEqual([expect.stringContaining(`transaction of the database "${tenant}"`)]);
    }
    expect(await otherOutbox.stats(Date.now())).toMatchObject({ waiting: 4 });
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
