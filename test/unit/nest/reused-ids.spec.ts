// @module-tag slow
import { randomUUID } from 'node:crypto';
import { Controller, Module } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { ClientStan, defineEvents, StanBatch, StanEventPattern, StanModule, StanOutbox } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { cleanUpAfterTest } from '../../support/cleanup.js';

describe.each(['handler', 'batch'])('the inbox of a %s', (kind) => {
  async function start(id: 'header' | ((week: number) => number) = 'header') {
    const charged: number[] = [];
    const batch = new StanBatch<number>((weeks) => void charged.push(...weeks), { inbox: { id } });
    @Controller()
    class Billing {
      @StanEventPattern('renewal', kind === 'handler' ? { inbox: { id } } : {})
      async renew(@Payload() week: number, @Ctx() context: StanContext) {
        if (kind === 'handler') charged.push(week);
        else await batch.add(week, context);
      }
    }
    const store = new MemoryEventStore();
    @Module({ imports: [StanModule.forRoot({ service: 'billing', store, outbox: true })], controllers: [Billing] })
    class AppModule {}
    const harness = await StanTestHarness.start({ module: AppModule, broker: 'jetstream', timeoutMs: 20_000 });
    cleanUpAfterTest(() => harness.close());
    const publishers = {
      client: (week, options) => harness.get(ClientStan).emitAsync('renewal', week, options),
      outbox: (week, options) => store.transaction((tx) => harness.get(StanOutbox).add(tx, 'renewal', week, options)),
    };
    const schedule = async (via: string, week: number, options: object) => {
      await publishers[via](week, options);
      await harness.advance('1m');
    };
    return { harness, charged, schedule };
  }

  it.each(['client', 'outbox'])(
    'dead-letters a delayed event of the %s whose id it has with another due time',
    async (via) => {
      const { harness, charged, schedule } = await start();
      for (const week of [1, 2]) await schedule(via, week, { id: 'renew-17', delayMs: 10_000 + week });
      await schedule(via, 3, { id: 'renew-17-3', delayMs: 10_000 });
      expect(charged).toEqual([1, 3]);
      const failure = { error: { name: 'ReusedEventIdError' }, deliveries: 1 };
      const listDead = () => harness.facts('emitted', 'billing:dead').map(({ data }) => data);
      expect(listDead()).toMatchObject([failure]);

      await harness.emit('billing:dead.replay', listDead()[0]);
      await harness.settle();
      expect(charged).toEqual([1, 3]);
      expect(listDead()).toHaveLength(2);
    },
  );

  it('skips a delayed event whose id it has with the same due time', async () => {
    const { harness, charged, schedule } = await start();
    const options = { id: 'renew-17', at: new Date(Date.now() - 1_000) };
    for (const week of [1, 2]) await schedule('client', week, options);
    expect([charged, harness.facts('emitted', 'billing:dead')]).toEqual([[1], []]);
  });

  it('ignores the due time if the id comes from the payload', async () => {
    const { harness, charged, schedule } = await start((week) => week);
    for (const [index, week] of [1, 2, 2].entries())
      await schedule('outbox', week, { id: 'renew-17', delayMs: 10_000 * (index + 1) });
    expect([charged, harness.facts('emitted', 'billing:dead')]).toEqual([[1, 2], []]);
  });

  it('takes long ids that differ only at their end', async () => {
    const { harness, charged } = await start();
    for (const week of [1, 2]) await harness.emit('renewal', week, { id: 'x'.repeat(3_000) + String(week) });
    await harness.settle();
    expect(charged).toEqual([1, 2]);
  });
});

async function startShop(controller, store = new MemoryEventStore()) {
  const driver = jetstream({ declare: [{ name: 'orders', subjects: ['orders.>'] }] });
  @Module({ imports: [StanModule.forRoot({ service: 'shop', driver, store })], controllers: [controller] })
  class AppModule {}
  const harness = await StanTestHarness.start({ module: AppModule, broker: 'jetstream', timeoutMs: 20_000 });
  cleanUpAfterTest(() => harness.close());
  const listErrors = () => harness.facts('emitted', 'shop:dead').map(({ data }) => data.error.name);
  return { harness, listErrors };
}

describe.each(['handler', 'batch'])('the inbox of a wildcard %s', (kind) => {
  async function startLedger(inbox, store?: MemoryEventStore, options = {}) {
    const runs: string[] = [];
    const batch = new StanBatch<{ step: string }>((items) => void runs.push(...items.map(({ step }) => step)), {
      inbox,
    });
    @Controller()
    class Ledger {
      @StanEventPattern('orders.*', { ...options, ...(kind === 'handler' && { inbox }) })
      async record(@Payload() order: { step: string }, @Ctx() context: StanContext) {
        if (kind === 'handler') runs.push(order.step);
        else await batch.add(order, context);
      }
    }
    return { runs, ...(await startShop(Ledger, store)) };
  }

  async function publish(inbox, steps = ['placed', 'placed', 'paid'], store?: MemoryEventStore) {
    const { runs, harness, listErrors } = await startLedger(inbox, store);
    for (const step of steps) {
      await harness.emit(`orders.${step}`, { id: '17', step }, inbox.id === 'header' ? { id: '17' } : {});
      await harness.advance('1s');
    }
    return { runs, errors: listErrors() };
  }

  it.each(['header', ({ id }) => id])('dead-letters an id from %s that it has under another subject', async (id) => {
    expect(await publish({ id })).toEqual({ runs: ['placed'], errors: ['ReusedEventIdError'] });
  });

  it('skips the copies of an id that 2.0 has recorded without its subject', async () => {
    const store = new MemoryEventStore();
    await store.transaction((tx) => store.recordInbox(tx, 'shop/orders.*', '17', Date.now()));
    expect(await publish({ id: 'header' }, ['placed', 'placed'], store)).toEqual({ runs: [], errors: [] });
  });

  it('skips an id of another subject with inbox.consumer', async () => {
    expect(await publish({ id: 'header', consumer: 'ledger' })).toEqual({
      runs: ['placed'],
      errors: [],
    });
  });

  it('advises the inbox.consumer that has its ids, if it has its own queue group', async () => {
    const { harness } = await startLedger({ id: 'header' }, undefined, { queueGroup: 'mail' });
    for (const step of ['placed', 'paid']) {
      await harness.emit(`orders.${step}`, { step }, { id: '17' });
      await harness.advance('1s');
    }
    expect(harness.facts('failed', 'orders.paid')[0].error.message).toContain('inbox.consumer to "mail/orders.*"');
  });
});

describe.each([
  ['inbox.id', { inbox: { id: ({ id }) => id } }],
  ['version.key', { version: { stream: 'order', key: ({ id }) => id, version: () => 0 } }],
])('%s with a contract that adds values', (_option, options) => {
  const order = z.object({ id: z.string().default(randomUUID), trace: z.string().default(randomUUID) });

  it.each([
    ['synchronous', order],
    ['asynchronous', order.refine(async () => true)],
  ])('makes a dead letter only if the %s schema has generated the key', async (_kind, schema) => {
    const [runs, events] = [[] as string[], defineEvents({ 'orders.paid': schema })];
    @Controller()
    class Payments {
      @events.EventPattern('orders.paid', options)
      paid(@Payload() { id }: { id: string }) {
        runs.push(id);
      }
    }
    const { harness, listErrors } = await startShop(Payments);
    for (const payload of [{ id: 'given' }, {}]) await harness.emit('orders.paid', payload);
    await harness.advance('1s');
    expect([runs, listErrors()]).toEqual([['given'], ['UnusableKeyError']]);
  });
});

it('runs an event whose inbox.id function makes up an id, if the contract has added another value', async () => {
  const events = defineEvents({ 'orders.paid': z.object({ id: z.string().optional(), cents: z.number().default(0) }) });
  const runs: number[] = [];
  @Controller()
  class Payments {
    @events.EventPattern('orders.paid', { inbox: { id: ({ id }) => id ?? randomUUID() } })
    paid(@Payload() { cents }: { cents: number }) {
      runs.push(cents);
    }
  }
  const { harness, listErrors } = await startShop(Payments);
  await harness.emit('orders.paid', {});
  await harness.advance('1s');
  expect([runs, listErrors()]).toEqual([[0], []]);
});
