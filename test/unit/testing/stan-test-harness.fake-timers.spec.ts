import { Controller, Module } from '@nestjs/common';
import { StanCron, StanEventPattern, durableQueue } from 'nestjs-stan';
import { StanTestHarness } from 'nestjs-stan/testing';
import { afterEach, describe, expect, it, vi } from 'vitest';

let runs = 0;

@Controller()
class Orders {
  @StanEventPattern('order.placed', {
    ackWaitMs: 120_000,
    retry: { attempts: 2, delayMs: 20_000, maxDelayMs: 20_000, jitter: 0 },
  })
  placed() {
    runs += 1;
    if (runs === 1) throw new Error('the database is down');
  }
}

@Module({ controllers: [Orders] })
class OrdersModule {}

const start = (server = {}) =>
  StanTestHarness.start({ module: OrdersModule, server: { subscription: durableQueue('orders'), ...server } });

// The timers that Vitest fakes by default, and one more that Jest fakes.
const toFake = [
  'setTimeout',
  'clearTimeout',
  'setInterval',
  'clearInterval',
  'setImmediate',
  'clearImmediate',
  'Date',
  'performance',
  'queueMicrotask',
] as const;
const useFakeTimers = () => vi.useFakeTimers({ toFake: [...toFake] });

describe('a harness in a test with fake timers', () => {
  afterEach(() => vi.useRealTimers());

  it.each(['before', 'after'])('works if they were installed %s it started', async (when) => {
    runs = 0;
    if (when === 'before') useFakeTimers();
    const harness = await start();
    if (when === 'after') useFakeTimers();
    await harness.emit('order.placed', {});
    await harness.failed('order.placed');
    expect(runs).toBe(1);
    await vi.advanceTimersByTimeAsync(20_000);
    await harness.acked('order.placed');
    expect(runs).toBe(2);
    await harness.close();
  });

  it('starts an app that has a schedule', async () => {
    @Controller()
    class Reports {
      @StanCron('sales.report', '0 2 * * *')
      report() {}
    }
    @Module({ controllers: [Reports] })
    class ReportsModule {}

    // The JetStream client needs the real queueMicrotask, as the testing guide says.
    vi.useFakeTimers({ toFake: toFake.filter((name) => name !== 'queueMicrotask') });
    const harness = await StanTestHarness.start({
      module: ReportsModule,
      broker: 'jetstream',
      server: { subscription: durableQueue('orders') },
    });
    await harness.emit('sales.report', { dueAt: new Date().toISOString() });
    await harness.acked('sales.report');
    await harness.close();
  });

  it('closes even if the broker does not respond', async () => {
    const harness = await start({ connectTimeoutMs: 1_000 });
    useFakeTimers();
    harness.broker.faults.freeze();
    await harness.close();
    expect(harness.broker.isRunning).toBe(false);
  });
});
