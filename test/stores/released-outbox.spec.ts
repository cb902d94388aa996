import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { BSON } from 'mongodb';
import { StanOutbox } from 'nestjs-stan';
import type { StanEventStore } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../lib/core/util/clock.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { listenerFor } from '../support/contract.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

const sweepMs = 20;

describe('an outbox that a release left in Postgres', () => {
  const postgres = usePostgres();
  const restore = async (file: string, migrate: 'check' | 'auto') => {
    await postgres.pool.query(read(file));
    cleanUpAfterTest(() => postgres.pool.query('DROP SCHEMA nestjs_stan CASCADE'));
    return new PostgresEventStore(fromPg(postgres.pool), { migrate, sweepMs });
  };

  it.each(['check', 'auto'] as const)('is published whole and in order: format 1, migrate %s', async (migrate) => {
    await expectPublished(await restore('outbox/1.sql', migrate));
  });

  it.each(['check', 'auto'] as const)('continues the schedules of 3.0.0: migrate %s', async (migrate) => {
    await expectSchedulesToContinue(await restore('outbox-schedules/1.sql', migrate));
  });
});

describeWithMongo('an outbox that a release left in MongoDB', () => {
  const mongo = useMongo();
  const restore = async (file: string) => {
    const database = mongo.client.db(mongo.database());
    for (const { name, indexes, documents } of JSON.parse(read(file))) {
      const collection = await database.createCollection(name);
      if (indexes.length > 0) await collection.createIndexes(indexes);
      if (documents.length > 0) await collection.insertMany(BSON.EJSON.deserialize(documents, { relaxed: false }));
    }
    return new MongoEventStore(fromMongo(mongo.client, database.databaseName), { sweepMs });
  };

  it('is published whole and in order: format 1', async () => {
    await expectPublished(await restore('outbox/1.json'));
  });

  it('continues the schedules of 3.0.0', async () => {
    await expectSchedulesToContinue(await restore('outbox-schedules/1.json'));
  });
});

async function expectPublished(store: StanEventStore): Promise<void> {
  const broker = await StanBroker.start({ port: 0 });
  cleanUpAfterTest(() => broker.close());
  // Subjects are delivered independently, so the order comes from the broker and the contents from the handlers.
  const stored: string[] = [];
  broker.observe((event) => {
    if (event.type === 'published') stored.push(`${event.channel}#${event.sequence}`);
  });
  const ids = new Map<string, string>();
  const received = {};
  const controllers = ['order:created', 'order:paid', 'order:expired'].map((subject) =>
    listenerFor(subject, {}, (_data, context) => {
      const { id, ...headers } = Object.fromEntries(context.getHeaders());
      ids.set(`${subject}#${context.getSequence()}`, id);
      received[id] = [subject, headers, Buffer.from(context.getRawData())];
    }),
  );
  const deserializer = { deserialize: (data) => ({ data }) };
  const options = { service: 'orders', store, outbox: true, deserializer };
  const outbox = (await startServiceApp(broker, { controllers, options })).app.get(StanOutbox);
  const expectCounts = (events: number, later: number) =>
    eventually(
      async () => {
        expect(await outbox.stats()).toMatchObject({ waiting: 0, refused: 0, later });
        expect(ids.size).toBe(events);
      },
      { timeoutMs: 30_000 },
    );

  await store.transaction((tx) => outbox.add(tx, 'order:paid', { total: 3 }, { id: 'new', key: 'o-1' }));
  // The retry of the refused event is then due, whatever the date is.
  outbox.followClock({ ...systemClock, epochMs: () => Date.UTC(2099, 11, 31) });
  await expectCounts(7, 2);
  expect(await store.transaction((tx) => outbox.cancel(tx, 'order:expired', 'to-cancel'))).toBe(true);
  outbox.followClock({ ...systemClock, epochMs: () => Date.UTC(2100, 0, 1, 0, 0, 1) });
  await expectCounts(8, 0);

  const json = (data: unknown) => Buffer.from(JSON.stringify(data));
  const headers = { key: 'o-2', tenant: 'Zoë & Co', 'content-type': 'application/json' };
  expect(received).toEqual({
    refused: ['order:created', { key: 'o-1' }, json({ note: 'x'.repeat(600) })],
    'behind-refused': ['order:paid', { key: 'o-1' }, json({ total: 1 })],
    new: ['order:paid', { key: 'o-1' }, json({ total: 3 })],
    'with-headers': ['order:created', headers, json({ city: 'Köln' })],
    binary: ['order:paid', { key: 'o-2' }, Buffer.from([0, 255, 39, 92, 10, 128])],
    'after-binary': ['order:paid', { key: 'o-2' }, json({ total: 2 })],
    'without-key': ['order:created', {}, json({ guest: true })],
    delayed: ['order:expired', { key: 'o-2' }, json({ order: 'o-2' })],
  });
  const inOrder = (key: string) =>
    stored.map((position) => ids.get(position)).filter((id) => received[id]?.[1].key === key);
  expect(inOrder('o-1')).toEqual(['refused', 'behind-refused', 'new']);
  expect(inOrder('o-2')).toEqual(['with-headers', 'binary', 'after-binary', 'delayed']);
}

async function expectSchedulesToContinue(store: StanEventStore): Promise<void> {
  const broker = await StanBroker.start({ port: 0 });
  cleanUpAfterTest(() => broker.close());
  const received: { data: unknown; dueAt?: string; id?: string; key?: string; tenant?: string }[] = [];
  const listener = listenerFor('report.due', {}, (data, context) => {
    const { id, key, tenant } = Object.fromEntries(context.getHeaders());
    received.push({ data, dueAt: context.getDueAt()?.toISOString(), id, key, tenant });
  });
  const options = { service: 'reports', store, outbox: true };
  const outbox = (await startServiceApp(broker, { controllers: [listener], options })).app.get(StanOutbox);
  const receive = async (count: number) => {
    await eventually(() => expect(received).toHaveLength(count), { timeoutMs: 30_000 });
    return received.splice(0);
  };

  // Of the due times since 2021, only the latest is made up.
  const [{ data, dueAt }] = await receive(1);
  const ageDays = (Date.now() - Date.parse(dueAt)) / 86_400_000;
  expect([data, dueAt?.slice(4), ageDays >= 0 && ageDays < 366]).toEqual([
    { overdue: true },
    '-01-01T09:00:00.000Z',
    true,
  ]);

  const berlin = { subject: 'report.due', id: 'berlin', cron: '0 9 1 1 *', timeZone: 'Europe/Berlin' };
  const expectBerlinAt = async (time: string) =>
    expect(await outbox.getSchedule('report.due', 'berlin')).toMatchObject({ ...berlin, nextDueAt: new Date(time) });
  await expectBerlinAt('2100-01-01T08:00:00Z');
  for (const id of ['to-cancel', 'overdue'])
    expect(await store.transaction((tx) => outbox.cancel(tx, 'report.due', id))).toBe(true);
  await store.transaction((tx) =>
    outbox.add(tx, 'report.due', { isNew: true }, { id: 'to-replace', cron: '0 9 1 1 *' }),
  );

  outbox.followClock({ ...systemClock, epochMs: () => Date.parse('2100-01-02') });
  const large = { note: 'x'.repeat(600) };
  expect(await receive(5)).toEqual(
    expect.arrayContaining(
      [
        // 3.0.0 has fired this occurrence, so an inbox may know its id.
        { data: large, dueAt: '2099-01-01T09:00:00.000Z', id: 'fired@2099-01-01T09:00:00.000Z' },
        { data: large, dueAt: '2100-01-01T09:00:00.000Z' },
        { data: { city: 'Köln' }, dueAt: '2100-01-01T08:00:00.000Z', key: 'k-1', tenant: 'Zoë & Co' },
        { data: { isNew: true }, dueAt: '2100-01-01T09:00:00.000Z' },
        { data: { delayed: true }, dueAt: '2100-01-01T10:00:00.000Z' },
      ].map((event) => expect.objectContaining(event)),
    ),
  );
  await expectBerlinAt('2101-01-01T08:00:00Z');
  expect(await outbox.getSchedule('report.due', 'to-cancel')).toBeUndefined();
}

function read(file: string): string {
  return readFileSync(join(import.meta.dirname, '../released', file), 'utf8');
}
