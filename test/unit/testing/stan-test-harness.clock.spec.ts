// @module-tag slow
import { Controller, Inject, Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { RetryLaterException, ServerStan, StanEventPattern, StanModule, StanOutbox } from 'nestjs-stan';
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { eventually, latch, quietFor } from '../../support/wait.js';

const dayMs = 86_400_000;

interface Reminder {
  readonly id: string;
  readonly version?: number;
}

interface Billing {
  readonly harness: StanTestHarness;
  readonly module: DynamicModule;
  readonly store: MemoryEventStore;
  schedule(id: string, delayMs: number): Promise<unknown>;
  /** The id of each handled reminder, and the day on which it was handled. */
  handledDays(): [string, number][];
}

describe.each(['stan', 'jetstream'] as const)('advance() on %s', (broker) => {
  async function startBilling(
    options: StanSubscriptionOptions = {},
    onReminder: (reminder: Reminder) => unknown = () => undefined,
  ): Promise<Billing> {
    @Controller()
    class Reminders {
      constructor(@Inject(StanOutbox) readonly outbox: StanOutbox) {}

      @StanEventPattern('reminder', options)
      async remind(@Payload() reminder: Reminder): Promise<void> {
        await onReminder(reminder);
      }
    }
    @Module({})
    class BillingModule {}

    const store = new MemoryEventStore();
    const imports = [StanModule.forRoot({ service: 'billing', store, outbox: true })];
    const module = { module: BillingModule, imports, controllers: [Reminders] };
    const harness = await StanTestHarness.start({
      module,
      broker: broker === 'jetstream' ? broker : { maxFailedHeartbeats: 1 },
    });
    cleanUpAfterTest(() => harness.close());
    const { outbox } = harness.get(Reminders);
    return {
      harness,
      module,
      store,
      schedule: (id, delayMs) => store.transaction((tx) => outbox.add(tx, 'reminder', { id }, { delayMs })),
      handledDays: () =>
        harness
          .facts<Reminder>('handled', 'reminder')
          .map(({ data, virtualMs }) => [data.id, Math.round(virtualMs / dayMs)]),
    };
  }

  it('follows a daily chain through one call, even if each handler takes real time', async () => {
    const billing: Billing = await startBilling({}, async () => {
      await quietFor(20);
      await billing.schedule('daily', dayMs);
    });
    await billing.schedule('daily', dayMs);
    await billing.harness.advance('3d');
    expect(billing.handledDays()).toEqual([1, 2, 3].map((day) => ['daily', day]));
  });

  it('with onDelivery, lets waiting events start at the very end of their ack wait', async () => {
    const blocked = latch();
    const { harness, handledDays } = await startBilling(
      { ackMode: 'onDelivery', concurrency: 1 },
      () => blocked.promise,
    );
    for (const id of 'abc') await harness.emit('reminder', { id });
    await harness.settle();
    await harness.advance('29s');
    blocked.open();
    await eventually(() => expect(handledDays().map(([id]) => id)).toEqual(['a', 'b', 'c']));
  });

  it('publishes delayed outbox events at their due times, and none early', async () => {
    const billing = await startBilling();
    for (const days of [30, 2, 14]) await billing.schedule(`after ${days}`, days * dayMs);
    await billing.harness.advance('29d');
    expect(billing.handledDays()).toEqual([
      ['after 2', 2],
      ['after 14', 14],
    ]);
  });

  if (broker === 'jetstream')
    it('interleaves the outbox, delayed events and retries in time order', async () => {
      let isDeferred = false;
      const billing = await startBilling({}, ({ id }) => {
        if (id !== 'retried' || isDeferred) return;
        isDeferred = true;
        throw new RetryLaterException(3 * dayMs);
      });
      const { harness } = billing;
      await harness.emit('reminder', { id: 'retried' });
      await harness.failed('reminder');
      await harness.emit('reminder', { id: 'server' }, { delayMs: 2 * dayMs });
      for (const days of [1, 4]) await billing.schedule('outbox', days * dayMs);
      await harness.advance('5d');
      expect(billing.handledDays()).toEqual([
        ['outbox', 1],
        ['server', 2],
        ['retried', 3],
        ['outbox', 4],
      ]);
    });

  it('retries a parked event when its delay has passed', async () => {
    const version = { stream: 'invoice', key: ({ id }: Reminder) => id, version: (event: Reminder) => event.version! };
    let isDeferred = false;
    const billing = await startBilling({ version }, (reminder) => {
      if (reminder.version !== 1 || isDeferred) return;
      isDeferred = true;
      throw new RetryLaterException(2 * dayMs);
    });
    const { harness } = billing;
    await harness.emit('reminder', { id: 'a', version: 1 });
    await harness.advance('1m');
    await harness.acked('reminder');
    await harness.emit('reminder', { id: 'a', version: 0 });
    await harness.failed('reminder');
    await harness.advance('9d');
    expect(billing.handledDays()).toEqual([
      ['a', 0],
      ['a', 2],
    ]);
  });

  it.each<[string, StanSubscriptionOptions]>([
    ['default options', {}],
    ['inbox', { inbox: { id: 'header' } }],
    ...(broker === 'jetstream'
      ? [['singleActive', { singleActive: true, concurrency: 1 }] as [string, StanSubscriptionOptions]]
      : []),
  ])('skips an idle year with %s, and the service stays healthy', async (_name, options) => {
    const { harness } = await startBilling(options);
    await harness.emit('reminder', { id: 'before' }, { id: 'before' });
    await harness.acked('reminder');
    // The broker settles a few times at each stop of the clock.
    const settle = vi.spyOn(harness.broker, 'settle');
    await harness.advance('365d');
    expect(settle.mock.calls.length).toBeLessThan(100);

    expect(harness.get(ServerStan).problems()).toEqual([]);
    await harness.emit('reminder', { id: 'after' }, { id: 'after' });
    await harness.acked('reminder', undefined, { times: 2 });
    expect(harness.facts('redelivered', 'reminder')).toEqual([]);
  });

  if (broker === 'jetstream')
    it('keeps the same singleActive instance active across months', async () => {
      const billing = await startBilling({ singleActive: true, concurrency: 1 });
      const { harness } = billing;
      const standby = await harness.addApp({ module: billing.module });
      const counts = [harness.get(ServerStan), standby.get<ServerStan>(ServerStan)].map((server) => {
        const handled = vi.fn();
        server.on('handled', handled);
        return handled;
      });
      for (let month = 1; month <= 6; month += 1) await billing.schedule(`month ${month}`, month * 30 * dayMs);
      await harness.advance('181d');
      expect(counts.map(({ mock }) => mock.calls.length).sort()).toEqual([0, 6]);
      expect(billing.handledDays().map(([, day]) => day)).toEqual([30, 60, 90, 120, 150, 180]);
    });

  it('does not report a database as unresponsive because the clock jumps during a query', async () => {
    const { harness, store } = await startBilling({ inbox: { id: 'header' } });
    const reply = latch();
    const assertWritable = vi.fn(() => reply.promise);
    Object.assign(store, { assertWritable });
    await harness.advance('1d');
    await harness.advance('1d');
    const problems = harness.get(ServerStan).problems();
    reply.open();
    expect(assertWritable).toHaveBeenCalled();
    expect(problems).toEqual([]);
  });

  it('lets the ack wait of a blocked handler expire', async () => {
    const [started, released] = [latch(), latch()];
    const { harness } = await startBilling({}, () => {
      started.open();
      return released.promise;
    });
    await harness.emit('reminder', { id: 'slow' });
    await started.wait();
    await harness.advance('31s');
    released.open();
    expect(harness.facts('redelivered', 'reminder')).toHaveLength(1);
  });

  if (broker === 'stan')
    it('drops a client that misses its heartbeats within one long call', async () => {
      const { harness } = await startBilling();
      await harness.advance('1d');
      harness.broker.faults.drop('heartbeat', { clientId: 'test-harness' });
      await harness.advance('1d');
      // Two heartbeats, each after 30 s and with a timeout of 10 s.
      expect(harness.timeline()).toContain(`${dayMs / 1_000 + 80} s  client test-harness closed`);
    });
});
