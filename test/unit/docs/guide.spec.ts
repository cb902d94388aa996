// @module-tag slow
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Controller } from '@nestjs/common';
import { APP_FILTER, APP_INTERCEPTOR } from '@nestjs/core';
import { Ctx, MessagePattern, Payload } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { IsString } from 'class-validator';
import { map } from 'rxjs';
import { DataSource } from 'typeorm';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';
import {
  ClientStan,
  defineRequests,
  NonRetriableException,
  StanContext,
  StanEventPattern,
  StanModule,
} from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { listenerFor } from '../../support/contract.js';
import { runCommand } from '../../support/run-command.js';
import { eventually, latch, quietFor } from '../../support/wait.js';
import {
  createService,
  describePages,
  importCode,
  itEscapesIds,
  itRejects,
  mockConsoleLog,
  mockFetch,
  root,
  startMain,
  startModule,
} from './examples.js';

const times = (facts) => facts.map(({ virtualMs }) => virtualMs);
const tooManyRequests = () => new Response(null, { status: 429, headers: { 'retry-after': '120' } });
const withoutId = (fields = {}) => [undefined, null, ''].map((id) => ({ id, ...fields }));

describePages('docs/guide', {
  'configuration.md': ({ blocks }) => {
    it('serves HTTP and events, applies the global pipe to events, and gives handlers a minute', async () => {
      class Order {
        @IsString() id: string;
      }
      const started = latch();
      @Controller()
      class OrdersListener {
        @StanEventPattern('order:placed')
        async placed(@Payload() _order: Order, @Ctx() { signal }: StanContext) {
          started.open();
          await once(signal, 'abort');
        }
      }
      const { harness, app } = await startMain(blocks()[0], { controllers: [OrdersListener] });
      expect((await fetch(await app.getUrl())).status).toBe(404);
      await harness.emit('order:placed', { id: 17 });
      await harness.emitted('orders:dead');

      await harness.emit('order:placed', { id: '17' });
      await started.wait();
      await harness.advance('61s');
      const { error, virtualMs } = await harness.failed('order:placed', ({ id }) => id === '17');
      expect(error).toMatchObject({ name: 'HandlerTimeoutError' });
      expect(virtualMs).toBeGreaterThanOrEqual(60_000);
    });

    it.for(['catch', 'async catch'])("the filter with %s() passes a handler's error on", async (method) => {
      const code = blocks().find((block) => block.includes('@Catch()'));
      const { AllExceptionsFilter } = await importCode(code.replace('override catch', `override ${method}`));
      const error = new Error('the warehouse is busy');
      const controllers = [listenerFor('order:paid', {}, () => Promise.reject(error))];
      const providers = [{ provide: APP_FILTER, useClass: AllExceptionsFilter }];
      const harness = await startModule(createService({ controllers, providers }));
      await harness.emit('order:paid', {});
      expect((await harness.failed('order:paid')).error).toBe(error);
    });

    it('an interceptor that wraps every result wraps replies and breaks typed ones, but leaves events alone', async () => {
      const prices = defineRequests({ 'price.typed': { reply: z.object({ cents: z.number() }) } });
      @Controller()
      class Prices {
        @MessagePattern('price.get')
        get() {
          return { cents: 1 };
        }

        @prices.MessagePattern('price.typed')
        typed() {
          return { cents: 1 };
        }

        @StanEventPattern('price.changed')
        changed() {}
      }
      const wrap = { intercept: (_context, next) => next.handle().pipe(map((data) => ({ data }))) };
      const imports = [StanModule.forRoot({ service: 'orders', answerRequests: true })];
      const providers = [{ provide: APP_INTERCEPTOR, useValue: wrap }];
      const harness = await startModule(createService({ imports, controllers: [Prices], providers }));
      const client = harness.get(ClientStan);

      expect(await client.sendAsync('price.get', {})).toEqual({ data: { cents: 1 } });
      await expect(client.sendAsync('price.typed', {})).rejects.toMatchObject({ code: 'STAN_INVALID_REPLY' });
      await harness.emit('price.changed', {});
      await harness.acked('price.changed');
      expect(harness.facts('failed', 'price.changed')).toEqual([]);
    });
  },

  'handling-events.md': ({ blocks }) => {
    it.for([
      ['STAN', undefined],
      ['JetStream', 'jetstream'],
    ])('on %s, one of two instances handles each event, and acks it automatically or manually', async ([, broker]) => {
      const log = mockConsoleLog();
      const { TicketsListener } = await importCode(blocks()[0]);
      const harness = await startModule(createService({ controllers: [TicketsListener] }), { broker });
      await harness.addApp({ module: createService({ controllers: [TicketsListener] }) });

      await harness.emit('ticket:created', { id: '17' });
      expect((await harness.acked('ticket:created')).queueGroup).toBe('orders:orders');
      await harness.emit('ticket:updated', { id: '17' });
      expect((await harness.acked('ticket:updated')).queueGroup).toBe('audit:audit');
      await harness.advance('31s');
      expect(log.mock.calls).toEqual([['created 17'], ['updated 17, event 1']]);
    });
  },

  'publishing.md': ({ blocks }) => {
    it('resolves emitAsync() once the event is stored, although nobody handles it', async () => {
      const { TicketsService } = await importCode(blocks()[0]);
      const harness = await startModule(createService({ providers: [TicketsService] }));
      const ticket = { id: '17', title: 'Opera' };

      await harness.get(TicketsService).create(ticket);
      expect(harness.facts('emitted', 'ticket:created')).toMatchObject([{ data: ticket }]);
    });
  },

  'shutdown.md': ({ blocks }) => {
    it('acks a run that finishes during the drain, and aborts one that outlasts drainTimeoutMs', async () => {
      const finish = latch();
      const signals = [];
      @Controller()
      class Jobs {
        @StanEventPattern('job.due')
        async run(@Payload() { isLong }: { isLong: boolean }, @Ctx() { signal }: StanContext) {
          signals.push(signal);
          await (isLong ? once(signal, 'abort') : finish.wait());
          signal.throwIfAborted();
        }
      }
      // The drain runs in real time.
      const code = blocks()[0].replace('drainTimeoutMs: 25_000', 'drainTimeoutMs: 2_500');
      const { harness, app } = await startMain(code, { controllers: [Jobs] });
      await harness.emit('job.due', { isLong: false });
      await harness.emit('job.due', { isLong: true });
      await eventually(() => signals.length === 2, { what: 'both runs to start' });

      const closed = app.close();
      await quietFor(100);
      finish.open();
      await closed;
      await harness.acked('job.due');
      expect(signals[1].aborted).toBe(true);
      expect(harness.facts('acked', 'job.due')).toMatchObject([{ data: { isLong: false } }]);
    });
  },

  'failures.md': ({ blocks }) => {
    const [defaults, backoff, retryLater] = blocks();
    itEscapesIds(backoff, 'Accounting', 'invoice.issued');
    itEscapesIds(retryLater, 'Messages', 'sms.due');
    itRejects(backoff, 'Accounting', 'invoice.issued', withoutId());
    itRejects(retryLater, 'Messages', 'sms.due', withoutId());

    it('dead-letters a bad event after ten deliveries and 30 runs, while others are handled', async () => {
      const log = mockConsoleLog();
      const { OrdersListener } = await importCode(defaults);
      const harness = await startModule(createService({ controllers: [OrdersListener] }));
      await harness.emit('order.placed', {});
      await harness.failed('order.placed');
      await harness.emit('order.placed', { address: { city: 'Oslo' } });
      await harness.acked('order.placed');
      await harness.advance('1s');
      expect(harness.facts('failed', 'order.placed')).toHaveLength(3);

      await harness.advance('5m');
      const { data, virtualMs } = await harness.emitted('orders:dead');
      expect(data).toMatchObject({ deliveries: 10, error: { name: 'TypeError' } });
      expect(virtualMs / 1_000).toBeCloseTo(270, -1);
      expect(harness.facts('failed', 'order.placed')).toHaveLength(30);
      expect(log.mock.calls).toEqual([['shipping to Oslo']]);
    });

    it('with backoffMs, redelivers after a minute, an hour and a day, and then gives up', async () => {
      mockFetch(() => 503);
      const { Accounting } = await importCode(backoff);
      const harness = await startModule(createService({ controllers: [Accounting] }));
      await harness.emit('invoice.issued', { id: '1' });
      await harness.failed('invoice.issued');
      await harness.advance('2d');

      await harness.emitted('orders:dead');
      const minutes = times(harness.facts('failed', 'invoice.issued')).map((ms) => Math.round(ms / 60_000));
      expect(minutes).toEqual([0, 1, 61, 61 + 24 * 60]);
    });

    it('reads Retry-After as seconds or as a date, within a second and an hour', async () => {
      const { toRetryLater } = await importCode(retryLater);
      const delayMs = (text) => toRetryLater({ headers: new Headers(text && { 'retry-after': text }) }).delayMs;
      const [past, future] = [0, Date.now() + 600_000].map((time) => new Date(time).toUTCString());

      expect(['120', '0', '86400', past, 'soon', undefined].map(delayMs)).toEqual([
        120_000, 1_000, 3_600_000, 1_000, 60_000, 60_000,
      ]);
      expect(delayMs(future)).toBeGreaterThan(540_000);
      expect(delayMs(future)).toBeLessThanOrEqual(600_000);
    });

    it('after a 429, runs neither that event nor the next until Retry-After has passed', async () => {
      const fetch = mockFetch(() => 200).mockResolvedValueOnce(tooManyRequests());
      const { Messages } = await importCode(retryLater);
      const harness = await startModule(createService({ controllers: [Messages] }));
      await harness.emit('sms.due', { id: 'A' });
      await harness.failed('sms.due');
      await harness.advance('10s');
      await harness.emit('sms.due', { id: 'B' });
      await harness.advance('109s');
      expect(fetch).toHaveBeenCalledOnce();

      await harness.advance('2s');
      await harness.acked('sms.due', undefined, { times: 2 });
    });
  },

  'dead-letters.md': ({ blocks }) => {
    it('lists and shows dead letters, replays one to its handler and drops the other', async () => {
      let isFixed = false;
      @Controller()
      class TicketsListener {
        @StanEventPattern('ticket:created')
        created(@Payload() _ticket: unknown) {
          if (!isFixed) throw new NonRetriableException('a bug');
        }
      }
      const harness = await startModule(createService({ controllers: [TicketsListener] }));
      for (const id of ['first', 'second']) {
        await harness.emit('ticket:created', { id });
        await harness.acked('ticket:created', (ticket) => ticket.id === id);
      }
      isFixed = true;
      const broker = { url: harness.broker.url, cliEnv: { NATS_DRIVER: 'jetstream' } };
      const run = async (line) => {
        const { exitCode, out, err } = await runCommand(
          broker,
          ...line
            .replace(/\s+#.*/, '')
            .split(' ')
            .slice(2),
        );
        expect(exitCode, err).toBe(0);
        return out;
      };
      const [list, show, replay, drop] = blocks('bash')[0].split('\n');

      const columns = (table) => table.split('\n')[0].split(/ +/);
      expect(columns(await run(list))).toEqual(columns(blocks('text')[0]));
      expect(await run(show)).toContain('first');
      await run(replay);
      await run(drop);

      await harness.handled('ticket:created');
      expect(harness.facts('handled', 'ticket:created')).toMatchObject([{ data: { id: 'first' }, sequence: 1 }]);
      expect(harness.facts('emitted', 'ticket:created')).toHaveLength(2);
      expect(await run(list)).not.toContain('TicketsListener');
    });
  },

  'long-jobs.md': ({ blocks }) => {
    itEscapesIds(blocks()[0], 'Exports', 'export.due', { pages: 1 });
    itRejects(blocks()[0], 'Exports', 'export.due', withoutId({ pages: 1 }));
    itRejects(
      blocks()[0],
      'Exports',
      'export.due',
      [undefined, null, 0].map((pages) => ({ id: '1', pages })),
    );

    it('keeps a running job from being redelivered, and aborts it after 30 minutes', async () => {
      const fetch = mockFetch((_, { signal }) => once(signal, 'abort').then(() => signal.throwIfAborted()));
      const { Exports } = await importCode(blocks()[0]);
      const harness = await startModule(createService({ controllers: [Exports] }));
      await harness.emit('export.due', { id: '1', pages: 2 });
      await eventually(() => fetch.mock.calls.length === 1, { what: 'the export to start' });
      await harness.advance('29m');
      expect(harness.facts('redelivered', 'export.due')).toEqual([]);

      fetch.mockImplementation(async () => new Response());
      await harness.advance('91s');
      expect((await harness.failed('export.due')).error).toMatchObject({ name: 'HandlerTimeoutError' });
      await harness.acked('export.due');
      expect(fetch.mock.calls.map(([url]) => url.at(-1))).toEqual(['1', '1', '2']);
    });
  },

  'delayed-events.md': ({ blocks }) => {
    it('replaces a waiting event with the same id, and cancels one only before it is due', async () => {
      const { Expiry } = await importCode(blocks()[0]);
      const harness = await startModule(createService({ providers: [Expiry] }));
      const expiry = harness.get(Expiry);
      await expiry.schedule('17');
      await expiry.schedule('18');
      await harness.advance('10m');
      await expiry.schedule('17');
      expect(await expiry.cancel('18')).toBe(true);
      await harness.advance('14m');
      expect(harness.facts('emitted', 'order.expired')).toEqual([]);

      await harness.advance('61s');
      await harness.emitted('order.expired');
      expect(harness.facts('emitted', 'order.expired')).toMatchObject([{ data: { id: '17' } }]);
      expect(await expiry.cancel('17')).toBe(false);
    });
  },

  'recurring-events.md': ({ blocks }) => {
    it('runs the job once at 2:00 in Berlin, although two instances run', async () => {
      const log = mockConsoleLog();
      const { Invoices } = await importCode(blocks()[0]);
      const harness = await startModule(createService({ controllers: [Invoices] }));
      await harness.addApp({ module: createService({ controllers: [Invoices] }) });
      await harness.advance('26h');

      const { data } = await harness.handled('invoices.export');
      expect(log.mock.calls.filter(([line]) => line.endsWith(data.dueAt))).toHaveLength(1);
      // On the day that daylight saving skips 2:00, the job runs at 3:00.
      const inBerlin = (ms) => new Date(ms).toLocaleTimeString('de', { timeZone: 'Europe/Berlin' });
      const dueAt = Date.parse(data.dueAt);
      expect([inBerlin(dueAt - 1_000), inBerlin(dueAt).slice(2)]).toEqual(['01:59:59', ':00:00']);
    });
  },

  'schedules.md': ({ blocks }) => {
    it('saves, runs and cancels a schedule, and rejects bad input with 400', async () => {
      const log = mockConsoleLog();
      const { Reports } = await importCode(blocks()[0]);
      const store = new MemoryEventStore();
      const harness = await startModule({
        ...createService({ controllers: [Reports] }),
        imports: [StanModule.forRoot({ service: 'reports', store, outbox: true })],
        providers: [{ provide: DataSource, useValue: store }],
      });
      const reports = harness.get(Reports);
      for (const input of [[], ['at nine'], ['0 9 * * *', 'Berlin']])
        await expect(reports.save('acme', ...input)).rejects.toMatchObject({ status: 400 });
      const { nextDueAt } = await reports.save('acme', '0 9 * * MON-FRI', 'Europe/Berlin');
      await harness.advance('6d');
      await reports.cancel('acme');
      expect(log).toHaveBeenCalledWith(`report for acme up to ${nextDueAt.toISOString()}`);
      log.mockClear();
      await harness.advance('7d');
      expect(log).not.toHaveBeenCalled();
    });
  },

  'rate-limits.md': ({ blocks }) => {
    itEscapesIds(blocks()[0], 'Messages', 'sms.due', { customerId: 'acme' });
    itRejects(blocks()[0], 'Messages', 'sms.due', withoutId({ customerId: 'acme' }));

    const start = async () => {
      const { Messages } = await importCode(blocks()[0]);
      return startModule(createService({ controllers: [Messages] }), { virtualRates: true });
    };

    it("sends ten messages a second for one customer, and does not make another's wait for them", async () => {
      mockFetch(() => 200);
      const harness = await start();
      const sent = (customerId) =>
        harness.facts('handled', 'sms.due').filter(({ data }) => data.customerId === customerId).length;
      for (let id = 0; id < 30; id += 1) await harness.emit('sms.due', { id, customerId: 'acme' });
      await harness.handled('sms.due');
      await harness.emit('sms.due', { id: 30, customerId: 'other' });
      await harness.advance(1_050);

      expect([sent('acme'), sent('other')]).toEqual([11, 1]);
    });

    it('sends a message again after a 429 or a 500', async () => {
      const fetch = mockFetch(() => 200).mockResolvedValueOnce(tooManyRequests());
      fetch.mockResolvedValueOnce(new Response(null, { status: 500 }));
      const harness = await start();
      await harness.emit('sms.due', { id: 'A', customerId: 'acme' });
      await harness.failed('sms.due');
      await harness.advance('5s');
      await harness.acked('sms.due');
      expect(fetch).toHaveBeenCalledTimes(3);
    });
  },

  // The page's own test replaces the generated Prisma client.
  'webhooks.md': async ({ blocks }) => {
    const [toRetryLater] = /^export function toRetryLater.*?^}/ms.exec(
      readFileSync(join(root, 'docs/guide/failures.md'), 'utf8'),
    );
    const prismaModule = `class PrismaService {}\n@Module({ providers: [PrismaService], exports: [PrismaService] })\nclass PrismaModule {}`;
    const { WebhooksModule, PrismaService } = await importCode(prismaModule, toRetryLater, ...blocks());

    it.for([{ id: '1' }, { body: {} }])('dead-letters %j without a call, and keeps the endpoint', async (fields) => {
      const fetch = mockFetch(() => 200);
      const endpoint = { findUniqueOrThrow: async () => ({ url: 'https://acme.example' }), update: vi.fn() };
      const module = Test.createTestingModule({ imports: [WebhooksModule] });
      const harness = await startModule(module.overrideProvider(PrismaService).useValue({ endpoint }));
      await harness.emit('webhook.due', { customerId: 'acme', ...fields });
      await harness.acked('webhook.due');

      expect(harness.facts('emitted', 'hooks:dead')).toHaveLength(1);
      expect(fetch).not.toHaveBeenCalled();
      expect(endpoint.update).not.toHaveBeenCalled();
    });

    it('waits after a 429, and disables the endpoint after three failures', async () => {
      const statuses = [429];
      const fetch = mockFetch(() => statuses.shift() ?? 503);
      const endpoint = { findUniqueOrThrow: async () => ({ url: 'https://acme.example' }), update: vi.fn() };
      const module = Test.createTestingModule({ imports: [WebhooksModule] });
      const harness = await startModule(module.overrideProvider(PrismaService).useValue({ endpoint }));
      await harness.emit('webhook.due', { id: '1', customerId: 'acme', body: {} });
      await harness.failed('webhook.due');
      await harness.advance('2h');

      await harness.emitted('hooks:dead');
      expect(fetch).toHaveBeenCalledTimes(4);
      expect(endpoint.update).toHaveBeenCalledOnce();
    });

    it('sends a webhook whose id is the number 0', async () => {
      const fetch = mockFetch(() => 200);
      const endpoint = { findUniqueOrThrow: async () => ({ url: 'https://acme.example' }) };
      const module = Test.createTestingModule({ imports: [WebhooksModule] });
      const harness = await startModule(module.overrideProvider(PrismaService).useValue({ endpoint }));
      await harness.emit('webhook.due', { customerId: 'acme', id: 0, body: {} });
      await harness.acked('webhook.due');

      expect(fetch).toHaveBeenCalledOnce();
    });
  },

  'request-reply.md': ({ blocks }) => {
    it("resolves with another service's reply, and rejects with its RpcException", async () => {
      const { PricesModule, Checkout } = await importCode(blocks()[0]);
      const harness = await startModule(PricesModule);
      const checkout = (await harness.addApp({ module: createService({ providers: [Checkout] }) })).get(Checkout);

      expect(await checkout.getPrice('A1')).toEqual({ cents: 4_500 });
      await expect(checkout.getPrice('Z9')).rejects.toMatchObject({ status: 'error', message: 'unknown seat' });
    });

    it.each(['stan', 'jetstream'])('tells the replies of a union and a declared error apart on %s', async (broker) => {
      const code = blocks().find((block) => block.includes('billing.isError'));
      const { BillingModule, CheckoutModule, Checkout } = await importCode(code);
      const harness = await startModule(BillingModule, { broker });
      const checkout = (await harness.addApp({ module: CheckoutModule })).get(Checkout);

      expect(await Promise.all([100, 10_000, 200_000].map((cents) => checkout.pay(cents)))).toEqual([
        'Receipt R-1',
        'Confirm at /confirm/1',
        'Declined: over the limit',
      ]);
    });
  },

  'typed-events.md': ({ blocks }) => {
    it('rejects an invalid payload when it is published, and dead-letters one that arrives', async () => {
      const log = mockConsoleLog();
      const { AppModule, cancel } = await importCode(blocks()[0]);
      const harness = await startModule(AppModule);
      const events = harness.get(ClientStan);
      await cancel(events, '1');
      await harness.emitted('order:cancelled');
      await expect(events.emitAsync('order:created', { id: '1', price: '20' })).rejects.toThrow(/price/);

      await harness.emit('order:created', { id: '1', price: '20' });
      await harness.emitted('orders:dead');
      await events.emitAsync('order:created', { id: '2', price: 30 });
      await harness.handled('order:created');
      expect(log.mock.calls).toEqual([[30]]);
    });

    it('converts euros to cents, and keeps a field with @Allow()', async () => {
      const { billing } = await importCode(blocks()[1]);
      const payment = await billing.read('payment:received', { amount: 19.99, note: 'gift', other: 1 });
      expect(payment).toEqual({ amount: 1999, note: 'gift' });
    });

    it.for([[null], [''], [false], [[]]])('rejects the amount %j instead of converting it to 0', async ([amount]) => {
      const { billing } = await importCode(blocks()[1]);
      await expect(async () => billing.read('payment:received', { amount })).rejects.toThrow(/amount/);
    });
  },

  'testing.md': async ({ blocks }) => {
    // The reader's app, which the page's tests assume.
    const app = `
      import { Controller, Injectable, Module } from '@nestjs/common';
      import { ClientStan, StanEventPattern, StanModule } from 'nestjs-stan';

      @Injectable()
      export class Database {
        isDown = false;
      }

      @Controller()
      export class Listener {
        constructor(private readonly database: Database, private readonly events: ClientStan) {}

        @StanEventPattern('order:expired')
        expired(order: object) {
          return this.events.emitAsync('order:cancelled', order);
        }

        @StanEventPattern('reminder.due')
        remind() {}

        @StanEventPattern('ticket:created')
        created() {
          if (this.database.isDown) throw new Error('no such ticket');
        }
      }

      @Module({ imports: [StanModule.forRoot({ service: 'orders' })], controllers: [Listener], providers: [Database] })
      export class AppModule {}`;
    const { AppModule, Database } = await importCode(
      app,
      blocks()[0],
      `import { onTestFinished } from 'vitest';\n${blocks().find((block) => block.includes('virtualDate'))}`,
    );
    await importCode(blocks().find((block) => block.includes('createStanContext')));

    it('fails with the timeline that the page shows', async () => {
      const module = Test.createTestingModule({ imports: [AppModule] });
      const harness = await startModule(module.overrideProvider(Database).useValue({ isDown: true }));
      await harness.emit('ticket:created', { id: '1' });
      await harness.failed('ticket:created');
      const message = await harness.handled('ticket:created', undefined, { timeoutMs: 1 }).catch(String);

      const normalize = (text) => text.replaceAll(/ +\d+ ms|orders-\S+/g, ' _').split('\n');
      const shown = normalize(blocks('text')[0].trim()).filter((line) => !line.includes('…'));
      expect(normalize(message)).toEqual(expect.arrayContaining(shown));
    });
  },
});
