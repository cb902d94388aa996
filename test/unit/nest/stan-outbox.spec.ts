// @module-tag slow
import { Controller, Inject, Module } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { metrics, trace } from '@opentelemetry/api';
import {
  ClientStan,
  StanEventPattern,
  StanEventStore,
  StanModule,
  StanOutbox,
  StanRecordBuilder,
  StanTransaction,
  defineEvents,
} from 'nestjs-stan';
import type { StanServiceOptions } from 'nestjs-stan';
import { openTelemetry } from 'nestjs-stan/opentelemetry';
import { StanMetricsModule } from 'nestjs-stan/prometheus';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { Registry } from 'prom-client';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { recordTraces } from '../../support/trace-recorder.js';

const empty = { waiting: 0, refused: 0, later: 0, oldestMs: 0 };

async function start(
  options: Partial<StanServiceOptions> = {},
  { imports = [], controllers = [], broker }: Record<string, never> | { imports?; controllers?; broker? } = {},
) {
  // Only a commit or the harness can wake the relay in time.
  const store = new MemoryEventStore({ sweepMs: 3_600_000 });
  @Module({
    imports: [StanModule.forRoot({ service: 'orders', store, outbox: true, ...options }), ...imports],
    controllers,
  })
  class AppModule {}
  const harness = await StanTestHarness.start({ module: AppModule, broker, timeoutMs: 20_000 });
  cleanUpAfterTest(() => harness.close());
  const outbox = harness.get(StanOutbox);
  const add = (subject, data, given?) => store.transaction((tx) => outbox.add(tx, subject, data, given));
  const emitted = (subject: string) => harness.facts('emitted', subject).map(({ data }) => data);
  return { harness, store, outbox, add, emitted };
}

describe('StanOutbox', () => {
  it.each([false, 'false'])(
    'with outboxRelay: %j, leaves its events to another instance, even at shutdown',
    async (outboxRelay) => {
      const { harness, store, outbox, add, emitted } = await start({ outboxRelay });
      await add('orders', 'now');
      await add('orders', 'delayed', { delayMs: 1_000 });
      await harness.advance('2s');
      await outbox.onModuleDestroy();
      expect(emitted('orders')).toEqual([]);
      expect(await outbox.stats()).toMatchObject({ waiting: 2 });

      @Module({ imports: [StanModule.forRoot({ service: 'orders', store, outbox: true })] })
      class RelayingModule {}
      await harness.addApp({ module: RelayingModule });
      await harness.settle();
      expect(emitted('orders')).toEqual(['now', 'delayed']);
    },
  );

  it('rejects invalid input before it reaches the store', async () => {
    const { outbox, store } = await start();
    const circular: { self?: object } = {};
    circular.self = circular;
    const invalid = [
      ['STAN_INVALID_SUBJECT', 'orders.*', 1],
      ['STAN_INVALID_SUBJECT', undefined, 1],
      ['STAN_SERIALIZATION_FAILED', 'orders', circular],
      ['STAN_INVALID_HEADERS', 'orders', 1, { key: 17 }],
      ['STAN_INVALID_HEADERS', 'orders', 1, { id: '' }],
      ['STAN_INVALID_HEADERS', 'orders', 1, { id: 'x'.repeat(513) }],
      ['STAN_INVALID_HEADERS', 'orders', 1, { key: 'x'.repeat(2_049) }],
      ['STAN_INVALID_HEADERS', 'orders', 1, { key: 'a\0b' }],
      ['STAN_INVALID_HEADERS', 'orders', 1, { headers: { long: 'x'.repeat(4_096) } }],
      ['STAN_INVALID_OPTION', 'orders', 1, { delayMs: NaN }],
      ['STAN_INVALID_OPTION', 'orders', 1, { at: '2030-01-01' }],
      ['STAN_INVALID_OPTION', 'orders', 1, { ttlMs: 5_000 }],
      ['STAN_INVALID_OPTION', 'orders', 1, 5_000],
      ['STAN_INVALID_OPTION', 'orders', 1, 'order-1'],
    ] as const;
    // The transaction commits, so anything that reached the store would be counted.
    await store.transaction(async (tx) => {
      const codes: unknown[] = [];
      for (const [, subject, data, options] of invalid)
        codes.push(
          await outbox.add(tx, subject, data, options as never).catch((error: unknown) => (error as { code }).code),
        );
      expect(codes).toEqual(invalid.map(([code]) => code));
      await expect(outbox.cancel(tx, 'orders', { $ne: '' } as never)).rejects.toMatchObject({
        code: 'STAN_INVALID_OPTION',
      });
      await expect(outbox.cancel(tx, 'orders.>', '1')).rejects.toMatchObject({ code: 'STAN_INVALID_SUBJECT' });
    });
    expect(await outbox.stats()).toEqual(empty);
  });

  it('checks the contract in add(), and takes a StanRecord', async () => {
    const { add, harness } = await start({ contract: defineEvents({ 'order:created': z.object({ id: z.string() }) }) });
    await expect(add('order:created', { id: 1 })).rejects.toMatchObject({ code: 'STAN_INVALID_PAYLOAD' });
    await expect(add('order:paid', {})).rejects.toMatchObject({ code: 'STAN_SUBJECT_NOT_IN_CONTRACT' });
    expect(await add('order:created', new StanRecordBuilder({ id: 'a' }).setId('7').setKey('a').build())).toEqual({
      id: '7',
    });
    const { data, headers } = await harness.emitted('order:created');
    expect([data, Object.fromEntries(headers)]).toEqual([{ id: 'a' }, { id: '7', key: 'a' }]);
  });

  it('adds many events in order, and none if one is invalid', async () => {
    const { outbox, store, harness, emitted } = await start();
    const event = (data, options = {}) => ({ subject: 'orders', data, options: { key: 'k', ...options } });
    const addMany = (events) =>
      store.transaction((tx) => outbox.addMany(tx, events).catch((error: unknown) => (error as { code }).code));
    expect(await addMany([])).toEqual([]);
    expect(await addMany([event(0), { subject: '*', data: 0 }])).toBe('STAN_INVALID_SUBJECT');
    for (const events of [undefined, event(0), [event(0), null], [{ subject: 'orders', data: 0, key: 'k' }]])
      expect(await addMany(events)).toBe('STAN_INVALID_OPTION');
    const added = await addMany([event(1, { id: 'own' }), event(3, { delayMs: 60_000 }), event(2)]);
    expect(added).toEqual([{ id: 'own' }, { id: expect.any(String) }, { id: expect.any(String) }]);
    await harness.settle();
    expect(emitted('orders')).toEqual([1, 2]);
    await harness.advance('1m');
    expect(emitted('orders')).toEqual([1, 2, 3]);
  });

  it("follows the database's clock, except in the harness", async () => {
    const hourMs = 3_600_000;
    const createStore = () => {
      const store = new MemoryEventStore();
      store.openOutbox('orders', () => undefined).readClock = async () => Date.now() + hourMs;
      return store;
    };
    const getStats = async (store: MemoryEventStore, outbox: StanOutbox) => {
      await outbox.add({}, 'orders', 1, { delayMs: hourMs / 2 });
      await outbox.add({}, 'orders', 2, { at: new Date(Date.now() + hourMs / 2) });
      const table = store.openOutbox('orders', () => undefined);
      return [(await outbox.stats()).later, (await table.stats(Date.now() + hourMs)).later];
    };
    const [store, inHarness] = [createStore(), createStore()];
    const module = await Test.createTestingModule({
      imports: [StanModule.forRoot({ service: 'orders', store, outbox: true })],
    })
      .overrideProvider(ClientStan)
      .useValue({})
      .compile();
    expect(await getStats(store, module.get(StanOutbox))).toEqual([1, 1]);
    expect(await getStats(inHarness, (await start({ store: inHarness })).outbox)).toEqual([2, 0]);
  });

  it('keeps the order of concurrent calls, however long the serializer takes, and fails those behind a failure', async () => {
    const serialize = async ({ data }) => {
      for (let tick = data; tick < 50; tick += 1) await Promise.resolve();
      return String(data);
    };
    const { outbox, store, harness, emitted } = await start({ serializer: { serialize } });
    await store.transaction((tx) => Promise.all([1, 20, 40].map((n) => outbox.add(tx, 'orders', n, { key: 'k' }))));
    const outcomes = await store.transaction((tx) =>
      Promise.allSettled(['orders', '*', 'orders'].map((subject, n) => outbox.add(tx, subject, 41 + n, { key: 'k' }))),
    );
    await harness.settle();
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'rejected']);
    expect(emitted('orders')).toEqual([1, 20, 40, 41]);
  });

  it('keeps the order of concurrent calls on a transaction that is a function, as in Knex', async () => {
    const serialize = async ({ data }) => {
      for (let tick = data; tick < 50; tick += 1) await Promise.resolve();
      return String(data);
    };
    const { outbox, harness, emitted } = await start({ serializer: { serialize } });
    const tx = () => undefined;
    await Promise.all([1, 20, 40].map((n) => outbox.add(tx, 'orders', n, { key: 'k' })));
    await harness.settle();
    expect(emitted('orders')).toEqual([1, 20, 40]);
  });

  it('stores the trace of add(), and publishes within it', async () => {
    const traces = recordTraces();
    const { add, harness } = await start({ telemetry: openTelemetry({ meterProvider: metrics.getMeterProvider() }) });
    const { traceId, spanId } = await trace.getTracer('app').startActiveSpan('POST /orders', async (span) => {
      await add('orders', 1, { delayMs: 60_000 });
      return span.spanContext();
    });
    await harness.advance('1m');
    expect((await harness.emitted('orders')).headers.get('traceparent')).toBe(`00-${traceId}-${spanId}-01`);
    expect(traces.named('publish orders').map((span) => span.spanContext().traceId)).toEqual([traceId]);
  });

  it('does nothing without the option, and names it in add()', async () => {
    const store = vi.fn();
    const { outbox } = await start({ outbox: undefined, store });
    await expect(outbox.add({}, 'orders', 1)).rejects.toThrow('option "outbox" of StanModule.forRoot() is off');
    expect(store).not.toHaveBeenCalled();
  });

  it('fails the start with a store that has no outbox, but only with the option', async () => {
    const store = Object.assign(Object.create(StanEventStore.prototype), { advance: () => undefined });
    await start({ store, outbox: false });
    await expect(start({ store })).rejects.toThrow('expected a StanEventStore with openOutbox()');
    await expect(start({ store: undefined })).rejects.toThrow('option "store"');
    await expect(start({ outbox: 'maybe' as never })).rejects.toThrow('expected true or false');
  });

  it('keeps its events in the store if a test has replaced the client', async () => {
    const store = new MemoryEventStore();
    const module = await Test.createTestingModule({
      imports: [StanModule.forRoot({ service: 'orders', store, outbox: true })],
    })
      .overrideProvider(ClientStan)
      .useValue({})
      .compile();
    await module.init();
    await module.get(StanOutbox).add({}, 'orders', 1);
    await module.close();
    expect(await module.get(StanOutbox).stats()).toMatchObject({ waiting: 1 });
  });

  it('has gauges, without values if the option is off', async () => {
    const scrape = async (outbox: boolean) => {
      const registry = new Registry();
      const { add } = await start({ outbox }, { imports: [StanMetricsModule.register({ registry })] });
      if (outbox) await add('orders', 1, { delayMs: 60_000 });
      return (await registry.metrics()).split('\n').filter((line) => line.startsWith('stan_outbox'));
    };
    expect(await scrape(true)).toEqual([
      'stan_outbox_events{state="waiting"} 0',
      'stan_outbox_events{state="refused"} 0',
      'stan_outbox_events{state="later"} 1',
      'stan_outbox_oldest_seconds 0',
    ]);
    expect(await scrape(false)).toEqual([]);
  });
});

@Controller()
class Orders {
  constructor(@Inject(StanOutbox) private readonly outbox: StanOutbox) {}

  @StanEventPattern('order:created', { inbox: { id: 'header' } })
  async created(@Payload() id: string, @StanTransaction() tx: unknown) {
    await this.outbox.add(tx, 'order:expired', id, { id, delayMs: 15 * 60_000 });
  }

  @StanEventPattern('order:paid', { inbox: { id: 'header' } })
  async paid(@Payload() id: string, @StanTransaction() tx: unknown) {
    await this.outbox.cancel(tx, 'order:expired', id);
  }
}

describe.each([undefined, 'jetstream'])('the harness with an outbox (broker: %s)', (broker) => {
  it('publishes delayed events in advance(), and waits for the relay in settle()', async () => {
    const { harness, add, emitted, outbox } = await start({}, { controllers: [Orders], broker });
    for (const id of ['a', 'b']) await add('order:created', id, { key: 'k' });
    await harness.settle();
    expect(emitted('order:created')).toEqual(['a', 'b']);
    await harness.acked('order:created', undefined, { times: 2 });
    await add('order:paid', 'a');
    await harness.acked('order:paid');
    await harness.advance('14m');
    expect(emitted('order:expired')).toEqual([]);
    await add('order:reminder', 'b', { delayMs: 2 * 60_000 });
    await harness.advance('1m');
    expect([emitted('order:expired'), emitted('order:reminder')]).toEqual([['b'], []]);
    await harness.advance('1m');
    expect([emitted('order:reminder'), await outbox.stats()]).toEqual([['b'], empty]);
  });

  it("publishes at once outside of a MemoryEventStore's transactions, also under fake timers", async () => {
    const { harness, outbox, emitted } = await start({}, { broker });
    vi.useFakeTimers();
    cleanUpAfterTest(() => vi.useRealTimers());
    await outbox.add({ ofTheApp: true }, 'orders', 1);
    await harness.settle();
    expect(emitted('orders')).toEqual([1]);
    await harness.close();
  });
});
