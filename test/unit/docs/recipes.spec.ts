// @module-tag slow
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Controller } from '@nestjs/common';
import { MessagePattern } from '@nestjs/microservices';
import pg from 'pg';
import { afterAll, beforeAll, beforeEach, expect, it, vi } from 'vitest';
import { StanModule } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { eventually, latch } from '../../support/wait.js';
import { createService, describePages, importCode, isRunBy, mockFetch, startModule } from './examples.js';

const postgres = usePostgres();
let pool;

// The examples have fixed table names, so they get a database of their own.
beforeAll(async () => {
  const database = postgres.schema();
  await postgres.pool.query(`CREATE DATABASE ${database}`);
  const url = Object.assign(new URL(postgres.url), { pathname: database }).href;
  vi.stubEnv('DATABASE_URL', url);
  pool = new pg.Pool({ connectionString: url, max: 30 });
});
afterAll(async () => {
  vi.unstubAllEnvs();
  await pool?.end();
});

/** A small window spreads the events over both instances. */
function createCheckoutService(controllers) {
  const options = { store: new PostgresEventStore(fromPg(pool)), outbox: true, subscription: { maxInFlight: 4 } };
  return createService({ imports: [StanModule.forRoot({ service: 'checkout', ...options })], controllers });
}

describePages('docs/recipes', {
  'sagas.md': ({ blocks }) => {
    const [saga, askFirst] = blocks();
    const published = [
      ...['order.cancelled', 'order.confirmed', 'payment.charge'],
      ...['payment.refund', 'stock.release', 'stock.reserve'],
    ];
    beforeEach(() =>
      pool.query(`DROP SCHEMA IF EXISTS nestjs_stan CASCADE; DROP TABLE IF EXISTS checkouts; ${blocks('sql')[0]}`),
    );

    async function startTwoInstances(controllers, options = {}) {
      const harness = await startModule(createCheckoutService(controllers), options);
      await harness.addApp({ module: createCheckoutService(controllers) });
      const send = async (subject, orderId) => {
        const isOrder = (data) => data.orderId === orderId;
        const times = harness.facts('emitted', subject).filter(({ data }) => isOrder(data)).length + 1;
        await harness.emit(subject, { orderId });
        await harness.acked(subject, isOrder, { times });
      };
      /** Everything that the saga has published for an order, with repeats, sorted. */
      const sent = (orderId) =>
        published.flatMap((subject) =>
          harness.facts('emitted', subject).flatMap(({ data }) => (data.orderId === orderId ? [subject] : [])),
        );
      return { harness, send, sent };
    }

    it.for([
      ['STAN', undefined],
      ['JetStream', 'jetstream'],
    ])('on %s, confirms each order once when its replies arrive together and twice', async ([, broker]) => {
      const { harness, send, sent } = await startTwoInstances([(await importCode(saga)).Checkout], { broker });
      const ids = Array.from({ length: 20 }, (_, id) => `order-${id}`);
      await Promise.all(ids.map((id) => send('order.placed', id)));
      const replies = ['stock.reserved', 'payment.received', 'stock.reserved', 'payment.received'];
      await Promise.all(ids.flatMap((orderId) => replies.map((subject) => harness.emit(subject, { orderId }))));
      for (const subject of replies) await harness.acked(subject, undefined, { times: 2 * ids.length });
      await harness.advance('16m');
      await harness.acked('checkout.expired', undefined, { times: ids.length });
      await harness.settle();

      expect(new Set(harness.facts('delivered', 'stock.reserved').map(({ clientId }) => clientId)).size).toBe(2);
      for (const id of ids) expect(sent(id)).toEqual(['order.confirmed', 'payment.charge', 'stock.reserve']);
    });

    it('counts a payment from before the start, and does not charge it again', async () => {
      const { harness, send, sent } = await startTwoInstances([(await importCode(saga)).Checkout]);
      await send('payment.received', 'A');
      await harness.settle();
      expect(sent('A')).toEqual([]);

      await send('order.placed', 'A');
      await send('stock.reserved', 'A');
      await harness.settle();
      expect(sent('A')).toEqual(['order.confirmed', 'stock.reserve']);
    });

    it('after a refusal or the deadline, compensates each reply once, however late it is', async () => {
      const { harness, send, sent } = await startTwoInstances([(await importCode(saga)).Checkout]);
      for (const subject of ['order.placed', 'stock.reserved', 'payment.failed']) await send(subject, 'refused');
      await send('order.placed', 'late');
      await harness.advance('16m');
      await harness.acked('checkout.expired', undefined, { times: 2 });
      for (const subject of ['payment.received', 'stock.reserved', 'payment.received']) await send(subject, 'late');
      await harness.settle();

      expect(sent('refused')).toEqual(['order.cancelled', 'payment.charge', 'stock.release', 'stock.reserve']);
      expect(sent('late')).toEqual(published.filter((subject) => subject !== 'order.confirmed'));
    });

    it('sends nothing when the start of an ended checkout is published again', async () => {
      const { harness, send, sent } = await startTwoInstances([(await importCode(saga)).Checkout]);
      for (const subject of ['order.placed', 'stock.reserved', 'payment.received', 'order.placed'])
        await send(subject, 'A');
      await harness.settle();

      expect(sent('A')).toEqual(['order.confirmed', 'payment.charge', 'stock.reserve']);
    });

    it('if it asks first, keeps a paid order although the deadline overtakes the payment', async () => {
      @Controller()
      class Sources {
        @MessagePattern('stock.is-reserved')
        isReserved() {
          return true;
        }
        @MessagePattern('payment.is-received')
        isReceived({ orderId }) {
          return orderId === 'paid';
        }
      }
      const { Checkout, Deadline } = await importCode(
        "import { ClientStan } from 'nestjs-stan';",
        saga.replace("deadline = 'checkout.expired'", "deadline = 'checkout.due'"),
        askFirst,
      );
      const { harness, send, sent } = await startTwoInstances([Checkout, Deadline]);
      const imports = [StanModule.forRoot({ service: 'sources', answerRequests: true })];
      await harness.addApp({ module: createService({ imports, controllers: [Sources] }) });
      await Promise.all([send('order.placed', 'paid'), send('order.placed', 'unpaid')]);
      await harness.advance('15m');
      await harness.emitted('order.confirmed');
      await harness.emitted('order.cancelled');
      // Other services listen to these subjects too.
      expect([...harness.facts('emitted', 'payment.received'), ...harness.facts('emitted', 'stock.reserved')]).toEqual(
        [],
      );
      await send('payment.received', 'paid');
      await harness.settle();

      expect(sent('paid')).toEqual(['order.confirmed', 'payment.charge', 'stock.reserve']);
      expect(sent('unpaid')).toEqual(['order.cancelled', 'payment.charge', 'stock.release', 'stock.reserve']);
    });
  },

  'progress.md': ({ blocks }) => {
    beforeEach(() =>
      pool.query(`DROP SCHEMA IF EXISTS nestjs_stan CASCADE; DROP TABLE IF EXISTS exports; ${blocks('sql')[0]}`),
    );
    const start = async () => {
      const { AppModule, Exports, pool: own } = await importCode(blocks()[0]);
      cleanUpAfterTest(() => own.end());
      const harness = await startModule(AppModule);
      return { harness, exports: harness.get(Exports) };
    };

    it('shows the progress, resumes after an interrupted run, and stores the result', async () => {
      const isThirdPageSent = latch();
      const fetch = mockFetch(async (url, { signal }) => {
        if (fetch.mock.calls.length !== 3) return 200;
        isThirdPageSent.open();
        await once(signal, 'abort');
        throw new Error('aborted');
      });
      const { harness, exports } = await start();
      const { id } = await exports.start(4);
      await isThirdPageSent.wait();
      expect(await exports.find(id)).toMatchObject({ done: 2, pages: 4, result: null });

      await harness.advance('31m');
      await harness.acked('export.due');
      expect(fetch.mock.calls.map(([url]) => url.split('/').at(-1))).toEqual(['1', '2', '3', '3', '4']);
      expect(await exports.find(id)).toMatchObject({ done: 4, result: expect.stringContaining(id), error: null });
    });

    it('stores the error when the job becomes a dead letter, and not before', async () => {
      mockFetch((url) => (url.endsWith('/2') ? 400 : 200));
      const { harness, exports } = await start();
      const { id } = await exports.start(4);
      await harness.failed('export.due');
      expect(await exports.find(id)).toMatchObject({ done: 1, error: null });

      await eventually(async () => {
        await harness.advance('31s');
        return harness.facts('emitted', 'reports:dead').length > 0;
      });
      await harness.acked('reports:dead');
      expect(await exports.find(id)).toMatchObject({ done: 1, result: null, error: 'page 2: status 400' });
    });

    it('clears the error of a failed job as soon as it runs again', async () => {
      const response = latch();
      const fetch = mockFetch(() => response.wait().then(() => 200));
      const { harness, exports } = await start();
      const id = randomUUID();
      await pool.query(`INSERT INTO exports (id, pages, done, error) VALUES ($1, 2, 1, 'status 400')`, [id]);
      await harness.emit('export.due', { id });
      await eventually(() => fetch.mock.calls.length === 1);
      const running = await exports.find(id).finally(() => response.open());
      await harness.acked('export.due');

      expect(running).toMatchObject({ done: 1, result: null, error: null });
    });

    it('responds with 404 for an unknown id, and acks its event', async () => {
      const { harness, exports } = await start();
      const id = randomUUID();
      await expect(exports.find(id)).rejects.toMatchObject({ status: 404 });
      await harness.emit('export.due', { id });
      await harness.acked('export.due');
    });
  },

  'priorities.md': ({ blocks }) => {
    it('sends an urgent mail while a backlog of bulk mail fills all its slots', async () => {
      const bulkResponse = latch();
      const fetch = mockFetch((url) => (url.endsWith('/reset') ? 200 : bulkResponse.wait().then(() => 200)));
      const { Mails, Mailer } = await importCode(blocks()[0]);
      const harness = await startModule(createService({ controllers: [Mailer], providers: [Mails] }));
      const mails = harness.get(Mails);
      for (let id = 0; id < 100; id += 1) await mails.send({ id: String(id) }, 'bulk');
      await eventually(() => fetch.mock.calls.length === 4);
      await mails.send({ id: 'reset' }, 'urgent');
      await harness.acked('mail.urgent');
      expect(fetch).toHaveBeenCalledTimes(5);

      bulkResponse.open();
      await harness.acked('mail.bulk', undefined, { times: 100 });
    });
  },

  'mongoose-service.md': isRunBy('test/e2e/docs/mongodb.real.spec.ts'),
  'mysql-inbox.md': isRunBy('test/e2e/docs/mysql-inbox.real.spec.ts'),
});
