// @module-tag slow
import { EntityManager, MikroORM } from '@mikro-orm/core';
import pg from 'pg';
import { DataSource } from 'typeorm';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { latch } from '../../support/wait.js';
import {
  applyChecklist,
  createProblemLog,
  createService,
  describePages,
  importCode,
  isRunBy,
  itEscapesIds,
  itRejects,
  mockFetch,
  readChecklist,
  startModule,
} from './examples.js';

const postgres = usePostgres();
let pool;
const query = async (sql) => (await pool.query(sql)).rows;

// The examples have fixed table names, so they get a database of their own.
beforeAll(async () => {
  pool = new pg.Pool({ connectionString: await useNewDatabase() });
  await query(`
    CREATE TABLE orders (id text PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, paid int DEFAULT 0);
    CREATE TABLE ticket_copies (id text PRIMARY KEY, price int NOT NULL);
    CREATE TABLE payments ("orderId" text NOT NULL, amount int NOT NULL);
    CREATE TABLE views (page text NOT NULL);
  `);
});
afterAll(async () => {
  vi.unstubAllEnvs();
  await pool?.end();
});

async function useNewDatabase() {
  const database = postgres.schema();
  await postgres.pool.query(`CREATE DATABASE ${database}`);
  await postgres.pool.query(`ALTER DATABASE ${database} SET ${readChecklist('idle_in_transaction')}`);
  const url = Object.assign(new URL(postgres.url), { pathname: database }).href;
  vi.stubEnv('DATABASE_URL', url);
  return url;
}

/** Expects that an example, with the checklist's values, books a duplicate payment once and logs no warning. */
async function expectOneBooking(module, orderId) {
  const { problems, logger } = createProblemLog();
  // STAN, since JetStream would drop the copy itself.
  const harness = await startModule(module, { broker: undefined, logger });
  for (const times of [1, 2]) {
    await harness.emit('payment.received', { orderId, amount: 20 }, { id: orderId });
    await harness.acked('payment.received', undefined, { times });
  }
  await harness.emitted('payment.booked');

  expect(await query(`SELECT amount FROM payments WHERE "orderId" = '${orderId}'`)).toEqual([{ amount: 20 }]);
  expect(problems).toEqual([]);
  return harness;
}

describePages('docs/consistency', {
  'exactly-once.md': ({ blocks }) => {
    const [inbox, version] = blocks();

    it('books a payment once, although it fails before its order exists and is published twice', async () => {
      // STAN, since JetStream would drop the copy itself.
      const harness = await startModule((await importCode(inbox)).AppModule, { broker: undefined });
      const pay = () => harness.emit('payment:received', { orderId: 'late', amount: 20 }, { id: 'payment-1' });
      await pay();
      await harness.failed('payment:received');
      await query(`INSERT INTO orders (id) VALUES ('late')`);
      await harness.advance('31s');
      await harness.acked('payment:received');
      await pay();
      await harness.acked('payment:received', (_, { sequence }) => sequence === 2);

      expect(await query(`SELECT paid FROM orders WHERE id = 'late'`)).toEqual([{ paid: 20 }]);
    });

    it("books a payment without a warning, with the checklist's values", async () => {
      const { problems, logger } = createProblemLog();
      const harness = await startModule((await importCode(applyChecklist(inbox))).AppModule, { logger });
      await query(`INSERT INTO orders (id) VALUES ('checked')`);
      await harness.emit('payment:received', { orderId: 'checked', amount: 20 }, { id: 'checked' });
      await harness.handled('payment:received');

      expect(harness.get(DataSource).driver.master.options.query_timeout).toBeGreaterThan(0);
      expect(problems).toEqual([]);
    });

    it.for([[undefined], [null]])('dead-letters a payment of %s, and keeps a nullable balance', async ([amount]) => {
      const orderId = `order-${amount}`;
      await query(`INSERT INTO orders VALUES ('${orderId}', 20)`);
      const harness = await startModule((await importCode(inbox)).AppModule);
      await harness.emit('payment:received', { orderId, amount }, { id: orderId });
      await harness.acked('payment:received');

      expect(await query(`SELECT paid FROM orders WHERE id = '${orderId}'`)).toEqual([{ paid: 20 }]);
      await harness.emitted('orders:dead');
    });

    it("imports each ticket's highest version before the first start, for a handler's own queue group", async () => {
      cleanUpAfterTest(() => query('DROP TABLE my_inbox; TRUNCATE ticket_copies'));
      await query(`
        DROP SCHEMA IF EXISTS nestjs_stan CASCADE;
        CREATE TABLE my_inbox AS SELECT 'old' AS ticket_id, generate_series(0, 4) AS version;
      `);
      await query(PostgresEventStore.migrationSql());
      await query(blocks('sql')[1].replace("'orders'", "'copies'"));
      const { TicketsListener } = await importCode(
        version.replaceAll('{ version }', "{ version, queueGroup: 'copies' }"),
      );
      const harness = await startModule({
        module: (await importCode(inbox)).AppModule,
        controllers: [TicketsListener],
      });
      for (const [index, version] of [1, 5].entries()) {
        await harness.emit('ticket:updated', { id: 'old', version, price: 30 });
        await harness.delivered('ticket:updated', undefined, { times: index + 1 });
        await harness.advance('1s');
        await harness.acked('ticket:updated', undefined, { times: index + 1 });
      }

      expect(harness.facts('handled', 'ticket:updated').map(({ data }) => data.version)).toEqual([5]);
    });

    it('with version, parks an early update until its ticket is created, and skips a stale event', async () => {
      const [{ AppModule }, { TicketsListener }] = [await importCode(inbox), await importCode(version)];
      const harness = await startModule({ module: AppModule, controllers: [TicketsListener] });
      await harness.emit('ticket:updated', { id: 't1', version: 1, price: 30 });
      await harness.delivered('ticket:updated');
      await harness.advance('1s');
      await harness.acked('ticket:updated');
      expect(harness.facts('handled', 'ticket:updated')).toEqual([]);

      await harness.emit('ticket:created', { id: 't1', version: 0, price: 20 });
      await harness.handled('ticket:updated');
      await harness.emit('ticket:created', { id: 't1', version: 0, price: 20 });
      await harness.acked('ticket:created', undefined, { times: 2 });
      expect(await query('SELECT * FROM ticket_copies')).toEqual([{ id: 't1', price: 30 }]);
    });
  },

  'outbox.md': ({ blocks }) => {
    it('publishes an event with its key and an id if its transaction commits, and none otherwise', async () => {
      const { AppModule, OrdersService } = await importCode(blocks()[0]);
      const harness = await startModule(AppModule);
      const orders = harness.get(OrdersService);
      await orders.create('1');
      // The primary key is deferred, so this fails at the commit, after the event was added.
      await expect(orders.create('1')).rejects.toThrow(/unique/);
      await harness.settle();

      const emitted = harness.facts('emitted', 'order:created');
      expect(emitted).toMatchObject([{ data: { id: '1' } }]);
      expect(Object.fromEntries(emitted[0].headers)).toMatchObject({ key: '1', id: expect.any(String) });
    });
  },

  'ordering.md': ({ blocks }) => {
    itEscapesIds(blocks()[0], 'SearchIndex', 'ticket:updated');
    itRejects(blocks()[0], 'SearchIndex', 'ticket:updated', [{ price: 1 }]);

    it('starts A1 and B1 at once, and A2 only when A1 has succeeded', async () => {
      const firstResponse = latch<Response>();
      const fetch = mockFetch(() => 200).mockImplementationOnce(() => firstResponse.wait());
      const prices = () => fetch.mock.calls.map(([, { body }]) => JSON.parse(body).price);
      const { SearchIndex } = await importCode(blocks()[0]);
      const harness = await startModule(createService({ controllers: [SearchIndex] }));
      await harness.emit('ticket:updated', { id: 'A', price: 1 });
      await harness.emit('ticket:updated', { id: 'A', price: 2 });
      await harness.emit('ticket:updated', { id: 'B', price: 3 });
      await harness.acked('ticket:updated', ({ id }) => id === 'B');
      expect(prices()).toEqual([1, 3]);

      firstResponse.open(new Response());
      await harness.acked('ticket:updated', undefined, { times: 3 });
      expect(prices()).toEqual([1, 3, 2]);
    });
  },

  'batches.md': ({ blocks }) => {
    it('writes many events in few transactions, skips a duplicate, and fails only the bad event', async () => {
      const { ViewsListener } = await importCode(blocks()[0]);
      const server = { store: new PostgresEventStore(fromPg(pool)) };
      const harness = await startModule(createService({ controllers: [ViewsListener] }), { server, broker: undefined });
      const view = (id) => harness.emit('page:viewed', { page: id === 7 ? null : `/${id}` }, { id: `view-${id}` });
      await Promise.all([...Array(100).keys(), 0].map(view));
      await harness.acked('page:viewed', undefined, { times: 100 });

      expect((await harness.failed('page:viewed')).data).toEqual({ page: null });
      const [written] = await query(
        'SELECT count(*)::int AS rows, count(DISTINCT xmin::text)::int AS commits FROM views',
      );
      expect(written.rows).toBe(99);
      expect(written.commits).toBeLessThan(99);
    });
  },

  'prisma.md': ({ blocks }) => {
    const client = `import { PrismaClient } from '../../test/support/postgres/prisma-client.mjs';`;

    it("books a duplicate payment once without a warning, with the checklist's values, and ends its pool", async () => {
      const { AppModule, PrismaService } = await importCode(client, applyChecklist(blocks()[0]));
      const harness = await expectOneBooking(AppModule, 'prisma');
      const prisma = harness.get(PrismaService);
      await harness.close();
      expect(prisma.pool.ended).toBe(true);
    });

    it('refuses a write through PrismaService instead of tx', async () => {
      const code = blocks()[0]
        .replace('outbox: StanOutbox', '$&, private readonly prisma: PrismaService')
        .replace('tx.payment', 'this.prisma.payment');
      const harness = await startModule((await importCode(client, code)).AppModule);
      await harness.emit('payment.received', { orderId: 'outside', amount: 20 }, { id: 'outside' });
      await harness.failed('payment.received');
      expect(await query(`SELECT FROM payments WHERE "orderId" = 'outside'`)).toEqual([]);
    });
  },

  'drizzle.md': ({ blocks }) => {
    it("books a duplicate payment once without a warning, with the checklist's values", async () => {
      const { AppModule, db } = await importCode(applyChecklist(blocks()[0]), 'export { db };');
      cleanUpAfterTest(() => db.$client.end());
      await expectOneBooking(AppModule, 'drizzle');
    });
  },

  'mikro-orm.md': ({ blocks }) => {
    async function startOrders(code, options = {}) {
      // The ORM creates the table `orders`, and drops the tables that it does not know.
      const sharedUrl = process.env['DATABASE_URL'];
      cleanUpAfterTest(() => void vi.stubEnv('DATABASE_URL', sharedUrl));
      await useNewDatabase();
      const { config, OrdersModule } = await importCode(code);
      const orm = await MikroORM.init(config);
      cleanUpAfterTest(() => orm.close());
      await orm.schema.update();
      // The providers of MikroOrmModule.forRoot().
      const providers = [
        { provide: MikroORM, useValue: orm },
        { provide: EntityManager, useValue: orm.em },
      ];
      // eslint-disable-next-line @typescript-eslint/no-extraneous-class -- the class of a dynamic module
      const ormModule = { module: class OrmModule {}, global: true, providers, exports: providers };
      return { orm, harness: await startModule(createService({ imports: [ormModule, OrdersModule] }), options) };
    }

    it("books a duplicate payment once without a warning, with the checklist's values and a schema update in between", async () => {
      const { problems, logger } = createProblemLog();
      const { orm, harness } = await startOrders(applyChecklist(blocks()[0]), { logger });
      const pay = () => harness.emit('payment.received', { id: '17', amount: 20 }, { id: 'payment-1' });
      await harness.emit('order.placed', { id: '17' });
      await harness.acked('order.placed');
      await pay();
      await harness.emitted('payment.booked');

      await orm.schema.update();
      await harness.advance('3m');
      await pay();
      await harness.acked('payment.received', undefined, { times: 2 });
      expect(await orm.em.getConnection().execute('TABLE orders')).toEqual([{ id: '17', paid: 20 }]);
      expect(problems).toEqual([]);
    });

    it('needs its @CreateRequestContext() and its ignoreSchema', async () => {
      const { orm, harness } = await startOrders(
        blocks()[0].replaceAll(/^ +(@CreateRequestContext|schemaGenerator).*/gm, ''),
      );
      await harness.emit('order.placed', { id: '17' });
      expect((await harness.failed('order.placed')).error.message).toMatch(/global EntityManager/);
      expect(await orm.schema.getUpdateSchemaSQL()).toMatch(/drop table .*nestjs_stan/);
    });
  },

  'mongodb.md': isRunBy('test/e2e/docs/mongodb.real.spec.ts'),
});
