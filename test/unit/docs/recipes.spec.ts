// @module-tag slow
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Controller } from '@nestjs/common';
import { MessagePattern } from '@nestjs/microservices';
import pg from 'pg';
import { afterAll, beforeAll, beforeEach, expect, it, vi } from 'vitest';
import { ClientStan, NonRetriableException, StanModule } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { runCommand } from '../../support/run-command.js';
import { eventually, latch } from '../../support/wait.js';
import {
  createService,
  describePages,
  importCode,
  isRunBy,
  itEscapesIds,
  itRejects,
  mockFetch,
  startModule,
} from './examples.js';

const postgres = usePostgres();
const brokers = [
  ['STAN', 'stan'],
  ['JetStream', 'jetstream'],
];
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
    const [saga, module, askFirst] = blocks();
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

    it.for(brokers)(
      'on %s, confirms each order once when its replies arrive together and twice',
      async ([, broker]) => {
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
      },
    );

    async function startOwnModule(options = {}) {
      const { AppModule, pool: own } = await importCode(saga, module);
      cleanUpAfterTest(() => own.end());
      return startModule(AppModule, options);
    }

    it.for([[['payment.received']], [true]])(
      'ignores verified: %j in the events of other services',
      async ([verified]) => {
        const harness = await startOwnModule();
        for (const subject of ['order.placed', 'stock.reserved']) {
          await harness.emit(subject, { orderId: 'A', amount: 500, verified });
          await harness.acked(subject);
        }
        await harness.settle();

        expect(harness.facts('emitted', 'payment.charge')).toHaveLength(1);
        expect(harness.facts('emitted', 'order.confirmed')).toEqual([]);
      },
    );

    it('charges and refunds the amount of the order, whatever the replies say', async () => {
      const harness = await startOwnModule();
      const amounts = { 'stock.reserved': 1, 'order.placed': 500, 'payment.failed': 2, 'payment.received': 3 };
      for (const [subject, amount] of Object.entries(amounts)) {
        await harness.emit(subject, { orderId: 'A', amount });
        await harness.acked(subject);
      }
      await harness.settle();

      for (const subject of ['payment.charge', 'payment.refund'])
        expect(harness.facts('emitted', subject).map(({ data }) => data)).toEqual([{ orderId: 'A', amount: 500 }]);
    });

    it.for(brokers)(
      'on %s, handles an order that was placed during the first start, but no earlier one',
      async ([, broker]) => {
        const harness = await startModule(createService({}), { broker });
        await harness.emit('order.placed', { orderId: 'earlier' });
        await harness.advance('10m');
        const { Checkout } = await importCode(saga);
        await harness.emit('order.placed', { orderId: 'during' });
        await harness.addApp({ module: createCheckoutService([Checkout]) });
        await harness.acked('order.placed', ({ orderId }) => orderId === 'during');
        await harness.settle();

        expect(harness.facts('emitted', 'payment.charge').map(({ data }) => data.orderId)).toEqual(['during']);
      },
    );

    it('lists a checkout as stuck only if it is open and overdue', async () => {
      const { send } = await startTwoInstances([(await importCode(saga)).Checkout]);
      for (const subject of ['order.placed', 'stock.reserved', 'payment.received']) await send(subject, 'confirmed');
      for (const subject of ['order.placed', 'stock.refused']) await send(subject, 'cancelled');
      await send('order.placed', 'stuck');
      await pool.query(`UPDATE checkouts SET updated_at = now() - interval '1 hour'`);
      await send('order.placed', 'recent');

      expect((await pool.query(blocks('sql')[1])).rows).toMatchObject([{ order_id: 'stuck' }]);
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
    const start = async (options = {}) => {
      const { AppModule, Exports, pool: own } = await importCode(blocks()[0]);
      cleanUpAfterTest(() => own.end());
      const harness = await startModule(AppModule, options);
      return { harness, exports: harness.get(Exports) };
    };

    it.for(brokers)(
      'on %s, shows the progress, repeats an interrupted page within a minute, and stores the result',
      async ([, broker]) => {
        const isThirdPageSent = latch();
        const fetch = mockFetch(async (url, { signal }) => {
          if (fetch.mock.calls.length !== 3) return 200;
          isThirdPageSent.open();
          await once(signal, 'abort');
          throw new Error('aborted');
        });
        const { harness, exports } = await start({ broker });
        const { id } = await exports.start(4);
        await isThirdPageSent.wait();
        expect(await exports.find(id)).toMatchObject({ done: 2, pages: 4, result: null });

        await harness.advance('1m');
        await harness.acked('export.due', ({ page }) => page === 4);
        expect(fetch.mock.calls.map(([url]) => url.split('/').at(-1))).toEqual(['1', '2', '3', '3', '4']);
        expect(await exports.find(id)).toMatchObject({ done: 4, result: expect.stringContaining(id), failed: false });
      },
    );

    it.for(brokers)(
      'on %s, marks the job as failed when it becomes a dead letter, without the error',
      async ([, broker]) => {
        mockFetch((url) => (url.endsWith('/2') ? 400 : 200));
        const { harness, exports } = await start({ broker });
        const { id } = await exports.start(4);
        await harness.failed('export.due');
        expect(await exports.find(id)).toMatchObject({ done: 1, failed: false });

        await eventually(async () => {
          await harness.advance('31s');
          return harness.facts('emitted', 'reports:dead').length > 0;
        });
        await harness.acked('reports:dead');
        expect(await exports.find(id)).toEqual({ id, pages: 4, done: 1, result: null, failed: true });
      },
    );

    it('continues once if a page runs twice at the same time', async () => {
      const response = latch();
      const fetch = mockFetch(() => response.wait().then(() => 200));
      const { harness, exports } = await start();
      const { id } = await exports.start(2);
      await harness.emit('export.due', { id, page: 1 });
      await eventually(() => fetch.mock.calls.length === 2);
      response.open();
      await harness.acked('export.due', undefined, { times: 3 });
      await harness.settle();

      expect(harness.facts('emitted', 'export.due').map(({ data }) => data.page)).toEqual([1, 1, 2]);
    });

    it.for([0, 1_001])('responds with 400 for %i pages', async (pages) => {
      const { exports } = await start();
      await expect(exports.start(pages)).rejects.toMatchObject({ status: 400 });
    });

    it('clears the failure of a job as soon as it runs again', async () => {
      const response = latch();
      const fetch = mockFetch(() => response.wait().then(() => 200));
      const { harness, exports } = await start();
      const id = randomUUID();
      await pool.query(`INSERT INTO exports (id, pages, done, failed) VALUES ($1, 2, 1, true)`, [id]);
      await harness.emit('export.due', { id, page: 2 });
      await eventually(() => fetch.mock.calls.length === 1);
      const running = await exports.find(id).finally(() => response.open());
      await harness.acked('export.due');

      expect(running).toMatchObject({ done: 1, result: null, failed: false });
    });

    it('responds with 404 for an unknown id, and acks its event', async () => {
      const { harness, exports } = await start();
      const id = randomUUID();
      await expect(exports.find(id)).rejects.toMatchObject({ status: 404 });
      await harness.emit('export.due', { id, page: 2 });
      await harness.acked('export.due');
    });
  },

  'priorities.md': ({ blocks }) => {
    itEscapesIds(blocks()[0], 'Mailer', 'mail.urgent');
    itRejects(blocks()[0], 'Mailer', 'mail.urgent', [{ to: 'ada' }]);

    it.for([[null], [undefined]])('sends a mail with the priority %s as bulk mail', async ([priority]) => {
      const { Mails } = await importCode(blocks()[0]);
      const harness = await startModule(createService({ providers: [Mails] }));
      await harness.get(Mails).send({ id: '1' }, priority);
      expect(harness.facts('emitted', 'mail.bulk')).toHaveLength(1);
    });

    it.for(brokers)(
      'on %s, sends an urgent mail while a backlog of bulk mail fills all its slots',
      async ([, broker]) => {
        const bulkResponse = latch();
        const fetch = mockFetch((url) => (url.endsWith('/reset') ? 200 : bulkResponse.wait().then(() => 200)));
        const { Mails, Mailer } = await importCode(blocks()[0]);
        const harness = await startModule(createService({ controllers: [Mailer], providers: [Mails] }), { broker });
        const mails = harness.get(Mails);
        for (let id = 0; id < 100; id += 1) await mails.send({ id: String(id) }, 'bulk');
        await eventually(() => fetch.mock.calls.length === 4);
        await mails.send({ id: 'reset' }, 'urgent');
        await harness.acked('mail.urgent');
        expect(fetch).toHaveBeenCalledTimes(5);

        bulkResponse.open();
        await harness.acked('mail.bulk', undefined, { times: 100 });
      },
    );
  },

  'fan-out.md': ({ blocks }) => {
    async function start(broker, customers) {
      await pool.query(`DROP SCHEMA IF EXISTS nestjs_stan CASCADE; DROP TABLE IF EXISTS customers, messages`);
      await pool.query(`${blocks('sql')[0]} INSERT INTO customers SELECT generate_series(1, ${customers})`);
      const example = await importCode(blocks()[0]);
      cleanUpAfterTest(() => example.pool.end());
      return startModule(example.AppModule, { broker });
    }
    const countMessages = async () =>
      (await pool.query('SELECT count(*), count(DISTINCT customer) AS customers FROM messages')).rows;

    it.each(brokers)('gives each customer one message if the fan-out runs twice on %s', async (_, broker) => {
      const harness = await start(broker, 120);
      for (const times of [1, 2]) {
        await harness.emit('campaign.started', { text: 'Hello' }, { id: 'spring' });
        await harness.acked('campaign.started', undefined, { times });
        await harness.acked('message.due', undefined, { times: times * 120 });
        await harness.advance('3m'); // until then, JetStream would drop the copy itself
      }
      expect(await countMessages()).toEqual([{ count: '120', customers: '120' }]);
    });

    it.for([
      ['the same name and their own ids', 'news', ['week-1', 'week-2']],
      ['the same name and no id', 'news', [undefined, undefined]],
      ['no name and no id', undefined, [undefined, undefined]],
    ])('sends both of two campaigns with %s', async ([, campaign, ids]) => {
      const harness = await start('stan', 3);
      for (const id of ids) await harness.emit('campaign.started', { campaign, text: 'Hello' }, id && { id });
      await harness.acked('message.due', undefined, { times: 6 });
      expect(await countMessages()).toEqual([{ count: '6', customers: '3' }]);
    });

    it.for([
      ['with an id is replayed to its subject', { id: 'spring' }, ['--to-subject']],
      ['without an id is replayed to its handler', {}, []],
    ])('gives each customer one message if a half-sent campaign %s', async ([, options, flags]) => {
      const harness = await start('jetstream', 3);
      const client = harness.get(ClientStan);
      const emit = client.emitAsync.bind(client);
      const error = new NonRetriableException('a bug');
      vi.spyOn(client, 'emitAsync').mockImplementationOnce(emit).mockRejectedValueOnce(error);
      await harness.emit('campaign.started', { text: 'Hello' }, options);
      await harness.acked('campaign.started');
      await harness.acked('message.due', undefined, { times: 2 });
      await harness.advance('3m');

      const broker = { url: harness.broker.url, cliEnv: { NATS_DRIVER: 'jetstream' } };
      await runCommand(broker, 'dead-letters', 'replay', '1', '--service', 'campaigns', ...flags);
      await harness.acked('message.due', undefined, { times: 5 });
      expect(await countMessages()).toEqual([{ count: '3', customers: '3' }]);
    });
  },
  'mongoose-service.md': isRunBy('test/e2e/docs/mongodb.real.spec.ts'),
  'mysql-inbox.md': isRunBy('test/e2e/docs/mysql-inbox.real.spec.ts'),
});
