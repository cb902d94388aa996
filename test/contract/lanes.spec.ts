import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { freezeClockWithinTurns, useEventLoopTime } from '../support/event-loop-time.js';
import { fresh } from '../support/fresh.js';
import { settled } from '../support/fake-clock.js';
import { latch, quietFor } from '../support/wait.js';

interface Versioned {
  readonly id: string;
  readonly version: number;
}

const lane = ({ id }: Versioned) => id;

/** Interleaves the events of all keys, as they would be in a channel. */
function interleaveEvents(keys: number, versions: number): Versioned[] {
  return upTo(versions).flatMap((version) => upTo(keys).map((key) => ({ id: `k${key}`, version })));
}

/** Tracks handler runs per key, and records any run that overlaps another of its key or is out of order. */
class Order {
  readonly violations: string[] = [];
  private readonly running = new Set<string>();
  private readonly handled = new Map<string, number>();
  maxConcurrent = 0;

  start({ id, version }: Versioned): void {
    if (this.running.has(id)) this.violations.push(`${id}.${version} ran beside another one`);
    const next = this.handled.get(id) ?? 0;
    if (version !== next) this.violations.push(`${id}.${version} ran instead of ${id}.${next}`);
    this.running.add(id);
    this.maxConcurrent = Math.max(this.maxConcurrent, this.running.size);
  }

  fail({ id }: Versioned): void {
    this.running.delete(id);
  }

  succeed({ id, version }: Versioned): void {
    this.running.delete(id);
    this.handled.set(id, version + 1);
  }

  /** The number of handled events per key. */
  count(id: string): number {
    return this.handled.get(id) ?? 0;
  }

  total(): number {
    return [...this.handled.values()].reduce((sum, count) => sum + count, 0);
  }
}

contract('lanes', (t) => {
  it('preserve the order of 100 keys at concurrency 32 through failures, retries and redeliveries, and leak nothing', async () => {
    useEventLoopTime();
    const subject = fresh('ticket');
    const order = new Order();
    const attempts = new Map<string, number>();
    const options = {
      lane,
      singleActive: false,
      concurrency: 32,
      maxInFlight: 300,
      ackWaitMs: 1_000,
      retry: { attempts: 2, delayMs: 5 },
    };
    const listener = listenerFor(subject, { ...durableQueue(subject), ...options }, async (event: Versioned) => {
      const name = `${event.id}.${event.version}`;
      const attempt = (attempts.get(name) ?? 0) + 1;
      attempts.set(name, attempt);
      order.start(event);
      await settled();
      await settled();
      order.fail(event);
      // One event in ten fails: half of those succeed on a retry, and the other half only on a redelivery.
      const position = event.version * 100 + Number(event.id.slice(1));
      if (position % 10 === 3 && attempt <= (position % 20 === 3 ? 1 : 2)) throw new Error('planned failure');
      order.succeed(event);
    });
    const { server } = await t.app({ controllers: [listener] });
    await emitAll(await t.client(), subject, interleaveEvents(100, 8));
    await t.eventually(() => order.total() === 800, { what: '800 events', timeoutMs: 40_000 });
    expect(order.violations).toEqual([]);
    expect(order.maxConcurrent).toBeGreaterThan(8);
    expect(order.maxConcurrent).toBeLessThanOrEqual(32);
    await t.eventually(() => expect(server.load()).toMatchObject([{ running: 0, waiting: 0, lanes: 0 }]));
  });

  it('block only the events of the failing key', async () => {
    // Otherwise an ack wait could end in the instant between an event's turn in its lane and its start.
    freezeClockWithinTurns();
    const subject = fresh('ticket');
    const order = new Order();
    let isFixed = false;
    const options = { lane, singleActive: false, ackWaitMs: 1_000 };
    const listener = listenerFor(subject, { ...durableQueue(subject), ...options }, (event: Versioned) => {
      order.start(event);
      order.fail(event);
      if (event.id === 'k0' && event.version === 1 && !isFixed) throw new Error('planned failure');
      order.succeed(event);
    });
    await emitAll(await t.client(), subject, interleaveEvents(3, 6));
    const { server } = await t.app({ controllers: [listener] });
    const expired: number[] = [];
    server.on('deliverySkipped', ({ reason, sequence }) => reason === 'expired' && expired.push(sequence));
    await t.eventually(() => order.count('k1') === 6 && order.count('k2') === 6, { what: 'other keys' });
    expect(order.count('k0')).toBe(1);
    expect(server.load()).toMatchObject([{ lanes: 1, waiting: 4 }]);
    isFixed = true;
    await t.eventually(() => order.count('k0') === 6, { what: 'the key that failed' });
    expect(order.violations).toEqual([]);
    expect(expired).toEqual([]);
  });

  it('continue after a dead-lettered event, and after an event without a usable key', async () => {
    const subject = fresh('ticket');
    const handled: string[] = [];
    const options = { lane, singleActive: false, maxDeliveries: 1, deadLetter: { subject: fresh('dead') } };
    const listener = listenerFor(subject, { ...durableQueue(subject), ...options }, ({ id, version }: Versioned) => {
      if (version === 0) throw new Error('planned failure');
      handled.push(`${id}.${version}`);
    });
    const { server } = await t.app({ controllers: [listener] });
    const deadLetters: unknown[] = [];
    server.on('deadLettered', ({ sequence, error }) => deadLetters.push([sequence, (error as Error).name]));
    const events = [
      { id: 'a', version: 0 },
      { id: '', version: 1 },
      { id: 'a', version: 1 },
    ];
    await emitAll(await t.client(), subject, events);
    await t.eventually(() => handled.length === 1 && deadLetters.length === 2);
    expect(handled).toEqual(['a.1']);
    const [first, second] = await t.broker.facts.sequences(subject);
    expect(deadLetters.sort()).toEqual([
      [first, 'Error'],
      [second, 'UnusableKeyError'],
    ]);
  });

  it.each(['restart', 'pause'])('keep their order through a %s of the only instance', async (interruption) => {
    const subject = fresh('ticket');
    const started: number[] = [];
    let mayEnd = latch();
    const listener = listenerFor(
      subject,
      { ...durableQueue(subject), lane, singleActive: false },
      async ({ version }: Versioned) => {
        started.push(version);
        await mayEnd.promise;
      },
    );
    let { server } = await t.app({ controllers: [listener] });
    await emitAll(await t.client(), subject, interleaveEvents(1, 8));
    for (const waiting of [7, 6, 5]) {
      await t.eventually(() => expect(server.load()).toMatchObject([{ running: 1, waiting }]));
      const stopped = interruption === 'pause' ? server.pause({ subject }) : server.close();
      await t.eventually(() => expect(server.load()).toMatchObject([{ waiting: 0 }]));
      mayEnd.open();
      await stopped;
      mayEnd = latch();
      if (interruption === 'pause') await server.resume({ subject });
      else ({ server } = await t.app({ controllers: [listener] }));
    }
    mayEnd.open();
    await t.eventually(() => started.length === 8);
    expect(started).toEqual(upTo(8));
  });

  it('keep their order when the server is restarted while an event runs', async () => {
    const subject = fresh('ticket');
    const order = new Order();
    const [isRunning, mayEnd] = [latch(), latch()];
    const listener = listenerFor(
      subject,
      { ...durableQueue(subject), lane, singleActive: false, ackWaitMs: 1_000 },
      async (event: Versioned) => {
        order.start(event);
        isRunning.open();
        await mayEnd.promise;
        order.succeed(event);
      },
    );
    const { server } = await t.app({ controllers: [listener] });
    const client = await t.client();
    await emitAll(client, subject, interleaveEvents(2, 5));
    await isRunning.wait();
    // JetStream stores deliveries every 100 ms. A consumer that has lost all of them looks reset, so its events run again.
    if (t.broker.features.nack) await quietFor(500);
    await t.broker.restart();
    await client.emitAsync(subject, { id: 'k0', version: 5 });
    mayEnd.open();
    await t.eventually(() => order.total() === 11, { what: '11 events', timeoutMs: 30_000 });
    expect(order.violations).toEqual([]);
    await t.eventually(() => expect(server.load()).toMatchObject([{ lanes: 0, waiting: 0 }]));
  });
});
