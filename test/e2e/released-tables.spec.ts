// @module-tag slow
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { StanBroker } from 'nestjs-stan/broker';
import { PostgresEventStore } from 'nestjs-stan/postgres';
import { describe, expect, it } from 'vitest';
import type { Database } from '../../sample-app/database/database.js';
import { migrate } from '../../sample-app/database/migrations/migrate.js';
import { ordersSchema } from '../../sample-app/orders/orders.schema.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { eventually } from '../support/wait.js';
import { usePostgres } from './sample-app/database.js';
import { startTestShop } from './sample-app/test-shop.js';

const newestNumber = 2;
const newestMigration = 1;

const postgres = usePostgres();

describe('tables from an earlier release of the sample', () => {
  it.each([1, 2])('still serve the shop: tables %i', async (number) => {
    const broker = await StanBroker.start({ port: 0 });
    cleanUpAfterTest(() => broker.close());
    const { url, clusterId } = broker;
    const shop = await startTestShop({ url, clusterId, name: 'embedded' }, postgres.url, 1, (database, service) =>
      database.query(read(`sample-tables/${number}/${service}.sql`)),
    );
    const copyOf = async (title: string) => {
      const { body } = await shop.ask('orders', 'GET', '/ticket-copies');
      return (body as { id: string; title: string; price: number; orderId: string | null }[]).find(
        (copy) => copy.title === title,
      )!;
    };
    // Its event waited in the outbox.
    await eventually(async () => (await copyOf('changed')).price === 77, { what: 'the price from the outbox' });
    const { id } = await copyOf('changed');
    await shop.ask('tickets', 'PATCH', `/tickets/${id}`, { price: 78 });
    await eventually(async () => (await copyOf('changed')).price === 78, { what: 'the next price' });

    const { orderId } = await copyOf('ordered');
    await shop.ask('orders', 'DELETE', `/orders/${orderId}`);
    await eventually(async () => (await copyOf('ordered')).orderId === null, { what: 'the ticket to be free again' });
  });

  it('are repaired if release f1729df has parked all events of their existing tickets', async () => {
    const database = await postgres.emptyDatabase('orders', '');
    await database.query('DROP TABLE tables_number');
    await database.query(read('sample-tables/1/orders.sql'));
    const store = new PostgresEventStore(database.sql);
    await store.prepare();
    const { rows } = await database.query<{ id: string }>("SELECT id FROM tickets WHERE title = 'changed'");
    const event = { consumer: 'orders', stream: 'ticket', key: rows[0]!.id, version: 1 };
    await store.transaction((tx) => store.park(tx, { ...event, ...parkedFacts }, 0));
    expect(await store.dueParked(['orders'], 1, 10)).toEqual([]);

    await migrate(database, 'orders', ordersSchema);
    expect(await store.dueParked(['orders'], 1, 10)).toEqual([event]);
  });

  it('are rejected with a clear error if a newer release wrote them', async () => {
    const database = await postgres.emptyDatabase('orders', '');
    await database.query('UPDATE tables_number SET number = $1', [newestNumber + 1]);
    await expect(migrate(database, 'orders', '')).rejects.toThrow(
      'the database of orders has tables 3, of a newer release, and this one knows tables up to 2',
    );
  });
});

describe('event store tables from an earlier release', () => {
  it('keep their inbox as they are, and their versions and parked events after the migration', async () => {
    const database = await databaseWith('event-store/1.sql');
    const { sql } = database;
    const store = new PostgresEventStore(sql, { migrate: 'check' });
    await store.prepare();
    const ticket = { consumer: 'orders', stream: 'ticket', key: '7' };
    const rules = { first: 0, mode: 'every', unknownKey: 'first' } as const;
    const isNew = await store.transaction((tx) => store.recordInbox(tx, 'orders/ticket:created', '01J', 1));
    expect(isNew).toBe(false);
    expect(store.getVersionSetupError()?.message).toContain('migrationSql()');
    await database.query(PostgresEventStore.migrationSql());
    const advance = (version: number) => store.transaction((tx) => store.advance(tx, { ...ticket, ...rules, version }));
    expect([await advance(1), await advance(2)]).toEqual(['stale', 'nextAndParked']);
    const parked = await store.transaction((tx) => store.takeParked(tx, { ...ticket, version: 3 }));
    expect(parked).toMatchObject({
      ...ticket,
      version: 3,
      handler: 'TicketsListener.updated',
      subject: 'ticket:updated',
      sequence: 12,
      headerText: 'stan-headers/1?id=01J',
      payload: Buffer.from([0, 255, 123]),
      attempts: 2,
    });
  });

  it('report a gap, and then the parked event as due, with the marks that the start adds', async () => {
    const database = await databaseWith('event-store/1.sql');
    const ticket = { consumer: 'orders', stream: 'ticket', key: '7', version: 3 };
    const sinceMs = 1_766_022_335_000;
    const gap = { consumer: 'orders', stream: 'ticket', key: '7', expected: 2, parked: 1, sinceMs };
    const store = new PostgresEventStore(database.sql, { migrate: 'auto' });
    await store.prepare();
    const readParked = async () => [
      await store.gaps(['orders'], sinceMs),
      await store.dueParked(['orders'], Date.now(), 10),
    ];
    expect(await readParked()).toEqual([[gap], []]);
    expect(await store.parkedByStream(['orders'])).toEqual([{ stream: 'ticket', parked: 1, sinceMs }]);
    await database.query('UPDATE nestjs_stan.versions SET version = 2');
    expect(await readParked()).toEqual([[], [ticket]]);
  });

  it('keep the marks of parked events that are due when the marks are added', async () => {
    const database = await databaseWith('event-store/1.sql');
    await database.query(
      `INSERT INTO nestjs_stan.versions SELECT consumer, stream, '8', 2, 3 FROM nestjs_stan.versions`,
    );
    await database.query(
      `INSERT INTO nestjs_stan.parked SELECT consumer, stream, '8', version, handler, channel, sequence, stored_at,
         headers, payload, parked_at FROM nestjs_stan.parked`,
    );
    await database.query(PostgresEventStore.migrationSql());
    const { rows } = await database.query('SELECT key, due FROM nestjs_stan.parked ORDER BY key');
    expect(rows).toEqual([
      { key: '7', due: false },
      { key: '8', due: true },
    ]);
  });

  it.each(['auto', 'check'] as const)(
    'are rejected with a clear error if a newer release has changed them: %s',
    async (migrate) => {
      const database = await databaseWith('event-store/1.sql');
      await database.query('INSERT INTO nestjs_stan.migrations (number) VALUES ($1)', [newestMigration + 1]);
      await expect(new PostgresEventStore(database.sql, { migrate }).prepare()).rejects.toMatchObject({
        code: 'STAN_STORE_SCHEMA',
        message: expect.stringContaining(
          'has migration 2 of the event store, which belongs to a newer release',
        ) as string,
      });
    },
  );
});

async function databaseWith(file: string): Promise<Database> {
  const database = await postgres.emptyDatabase('orders', '');
  await database.query(read(file));
  return database;
}

const parkedFacts = {
  handler: 'TicketsListener.updated',
  subject: 'ticket:updated',
  sequence: 1,
  timestampNs: 0,
  headerText: '',
  payload: Buffer.from('{}'),
  parkedAtMs: 0,
  attempts: 0,
  notBeforeMs: 0,
  lastError: undefined,
};

function read(file: string): string {
  return readFileSync(join(import.meta.dirname, '../released', file), 'utf8');
}
