// @module-tag slow
import { Controller, Module } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { ClientStan, StanBatch, StanEventPattern, StanModule, StanOutbox } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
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
