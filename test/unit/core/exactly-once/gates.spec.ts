import { afterEach, describe, expect, it } from 'vitest';

import { resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { waitForHandler } from '../../../../lib/core/errors/delivery.js';
import { StoreReadOnlyError } from '../../../../lib/core/errors/stores-and-tools.js';
import { DeadLetterRequests } from '../../../../lib/core/dead-letters/dead-letter-requests.js';
import { DeliveryPipeline } from '../../../../lib/core/delivery/delivery-pipeline.js';
import type { HandlerDelivery } from '../../../../lib/core/delivery/run.js';
import type { GatedHandler } from '../../../../lib/core/exactly-once/gated-handler.js';
import { ReusedVersionError } from '../../../../lib/core/errors/delivery.js';
import { Gates } from '../../../../lib/core/exactly-once/gates.js';
import { describeProblem, ProblemRegistry } from '../../../../lib/core/reports/problems.js';
import { MemoryEventStore } from '../../../../lib/testing/memory-event-store.js';
import { FakeClock, settled } from '../../../support/fake-clock.js';
import { eventually, latch, quietFor } from '../../../support/wait.js';

type Event = readonly [key: string, version: number, content?: string];
type Options = Partial<StanSubscriptionOptions> & { readonly waitMs?: number; readonly gapWarnMs?: number };

class FinalFailure extends Error {}

/** A store that can simulate an outage. */
class Store extends MemoryEventStore {
  isDown: Error | undefined;
  pruned = 0;
  override retentionMs = 60_000;

  override transaction: MemoryEventStore['transaction'] = (work) =>
    this.isDown ? Promise.reject(this.isDown) : super.transaction(work);

  override dueParked: MemoryEventStore['dueParked'] = (...args) =>
    this.isDown ? Promise.reject(this.isDown) : super.dueParked(...args);

  override prune(handledBefore: number): Promise<number> {
    this.pruned += 1;
    return super.prune(handledBefore);
  }
}

/** The gates of a service "orders" with one handler, an in-memory store and a fake clock. */
class Orders {
  readonly clock = new FakeClock();
  readonly problems = new ProblemRegistry(this.clock);
  readonly requests = new DeadLetterRequests();
  readonly ran: string[] = [];
  readonly events: Record<string, unknown>[] = [];
  readonly deadLetters: unknown[] = [];
  readonly acked: string[] = [];
  readonly sweepFailures: unknown[] = [];
  /** Its events wait forever. */
  pausedSubject: string | undefined;
  /** Thrown by the handler, by key and version. */
  readonly failures = new Map<string, Error>();
  isReady: Promise<void> | undefined;
  readonly counting: Gates;
  private readonly handler: GatedHandler;
  /** The entry point for parked events. */
  readonly pipeline: DeliveryPipeline;

  constructor(
    { waitMs = 0, gapWarnMs = 60_000, ...options }: Options = {},
    readonly store = new Store({ sweepMs: 100 }),
    name = 'Tickets.updated',
  ) {
    const version = { stream: 'ticket', key: ([key]: Event) => key, version: ([, n]: Event) => n, waitMs, gapWarnMs };
    this.handler = {
      name,
      service: 'orders',
      subject: 'ticket:updated',
      options: resolveSubscriptionOptions({ version, ...options }, {}, { owner: name }),
      take: (message, source) => {
        if (message.subject !== this.pausedSubject) this.pipeline.acceptFrom(message, source);
      },
      run: async (data) => {
        const event = (data as Event).join('.');
        await settled();
        await this.isReady;
        const failure = this.failures.get(event);
        if (failure) throw failure;
        this.ran.push(event);
      },
    };
    const setup = {
      store: this.store,
      clientId: 'orders-1',
      clock: this.clock,
      problems: this.problems,
      classifier: {
        isFinal: (error: unknown) => error instanceof FinalFailure || error instanceof ReusedVersionError,
        retryLaterMs: () => undefined,
      },
      emit: (event: object) => void this.events.push({ ...event }),
      warn: () => undefined,
      storeDeadLetter: (subject: string, deadLetter: object) => {
        this.deadLetters.push([subject, deadLetter]);
        return Promise.resolve();
      },
    };
    this.counting = new Gates(setup, [this.handler], (error) => void this.sweepFailures.push(error));
    this.pipeline = new DeliveryPipeline({
      ...setup,
      options: this.handler.options,
      service: 'orders',
      handlerName: name,
      decode: ({ data }) => JSON.parse(data.toString()) as unknown,
      handle: this.counting.createGate(this.handler),
      deadLetterRequests: this.requests,
      hasListeners: () => false,
      getTraceId: () => undefined,
    });
    afterEachTest.push(this.counting);
  }

  handle(...data: Event): Promise<'skipped' | undefined> {
    const delivery: HandlerDelivery = {
      message: this.createMessage(data, 0),
      source: { kind: 'delivered' },
      get signal(): AbortSignal {
        throw new Error('a gate has read the signal, which creates an AbortController for each event');
      },
      ack: () => void this.acked.push(data.join('.')),
      isSettled: () => false,
    };
    return this.counting.createGate(this.handler)(data, delivery);
  }

  /** Delivers an event through the whole pipeline, as the server does. */
  deliver(key: string, version: number, redeliveryCount: number): void {
    this.pipeline.accept({ ...this.createMessage([key, version], redeliveryCount), ack: () => true });
  }

  private createMessage(event: Event, redeliveryCount: number): HandlerDelivery['message'] {
    return {
      subject: 'ticket:updated',
      sequence: event[1] + 1,
      timestampNs: 1,
      headerText: '',
      data: Buffer.from(JSON.stringify(event)),
      redelivered: redeliveryCount > 0,
      redeliveryCount,
      native: undefined,
    };
  }

  /** Handles an event, then runs the parked events that follow it. */
  async handleAndRunParked(key: string, version: number): Promise<void> {
    await this.handle(key, version);
    await this.untilAtRest();
  }

  async untilAtRest(): Promise<void> {
    for (let polls = 0; polls < 10; polls += 1) await settled();
    await this.pipeline.whenIdle();
  }

  types(): unknown[] {
    return this.events.map(({ type }) => type);
  }

  async parked(): Promise<number[]> {
    return (await this.store.listParked('orders', { limit: 100 })).map(({ version }) => version);
  }
}

const afterEachTest: Gates[] = [];
afterEach(async () => {
  for (const counting of afterEachTest.splice(0)) await counting.stop();
});

/** The store's key for the entity whose events these tests park. */
const rules = {
  consumer: 'orders',
  stream: 'ticket',
  key: 'a',
  first: 0,
  mode: 'every',
  unknownKey: 'first',
} as const;

/** Version 1 of a ticket, parked by a process that died after version 0 was applied. */
async function leaveDue(store: Store, key: string, subject: string): Promise<void> {
  const event = {
    ...rules,
    key,
    version: 1,
    handler: 'Tickets.updated',
    subject,
    sequence: 2,
    timestampNs: 1,
    headerText: '',
    payload: Buffer.from(JSON.stringify([key, 1])),
    parkedAtMs: 1,
    attempts: 0,
    notBeforeMs: 0,
    lastError: undefined,
  };
  await store.transaction((tx) => store.park(tx, event, 0));
  await store.transaction((tx) => store.advance(tx, { ...rules, key, version: 0 }));
}

async function storeWithDue(count: number, subject = 'ticket:updated'): Promise<Store> {
  const store = new Store({ sweepMs: 100 });
  for (let number = 1; number <= count; number += 1) await leaveDue(store, `k${number}`, subject);
  return store;
}

describe('the version gate', () => {
  it('runs the next version, and acks it after the commit', async () => {
    const orders = new Orders();
    await expect(orders.handle('a', 0)).resolves.toBeUndefined();
    expect([orders.ran, orders.acked, orders.events]).toEqual([['a.0'], ['a.0'], []]);
  });

  it('skips a stale event, and reports its entity and version', async () => {
    const orders = new Orders();
    await orders.handle('a', 0);
    await expect(orders.handle('a', 0)).resolves.toBe('skipped');
    expect(orders.ran).toEqual(['a.0']);
    const counted = { stream: 'ticket', key: 'a', version: 0 };
    expect(orders.events).toEqual([expect.objectContaining({ type: 'deliverySkipped', reason: 'stale', counted })]);
  });

  it("rejects with the handler's error and rolls back, so that the next run is applied", async () => {
    const orders = new Orders();
    const failure = new Error('sold out');
    orders.failures.set('a.0', failure);
    await expect(orders.handle('a', 0)).rejects.toBe(failure);
    expect(orders.acked).toEqual([]);
    orders.failures.clear();
    await orders.handle('a', 0);
    expect(orders.ran).toEqual(['a.0']);
  });

  it('counts one run once, however often the event was redelivered meanwhile', async () => {
    const orders = new Orders({ deadLetter: { subject: 'dead' }, maxDeliveries: 3 });
    orders.failures.set('a.0', new Error('the database does not respond'));
    for (const redeliveryCount of [0, 1, 2, 3]) orders.deliver('a', 0, redeliveryCount);
    await orders.untilAtRest();
    expect(orders.deadLetters).toEqual([]);
    expect(orders.events).toContainEqual(
      expect.objectContaining({ type: 'handlerError', next: 'redelivery', deliveries: 1 }),
    );
  });

  it('parks an early event after its wait, and runs it right after its predecessor', async () => {
    const orders = new Orders({ waitMs: 150 });
    const early = orders.handle('a', 1);
    await orders.clock.advance(149);
    expect(await orders.parked()).toEqual([]);
    await orders.clock.advance(1);
    await expect(early).resolves.toBe('skipped');
    expect(await orders.parked()).toEqual([1]);
    await orders.handleAndRunParked('a', 0);
    expect(orders.ran).toEqual(['a.0', 'a.1']);
    expect(orders.types()).toEqual(['parked', 'unparked']);
    expect(await orders.parked()).toEqual([]);
  });

  it('runs an event waiting in memory as soon as this process applies its predecessor', async () => {
    const orders = new Orders({ waitMs: 150 });
    const early = orders.handle('a', 1);
    await settled();
    await orders.handle('a', 0);
    await early;
    expect(orders.ran).toEqual(['a.0', 'a.1']);
    expect([orders.types(), orders.clock.pendingCount()]).toEqual([[], 0]);
  });

  it('parks without waiting after a stop', async () => {
    const orders = new Orders({ waitMs: 150 });
    const early = orders.handle('a', 1);
    await settled();
    await orders.counting.stop();
    await expect(early).resolves.toBe('skipped');
    expect(await orders.parked()).toEqual([1]);
  });

  it('checks again with growing delays while the store refuses to park', async () => {
    const orders = new Orders();
    let refusals = 0;
    const park = orders.store.park.bind(orders.store);
    orders.store.park = (...args) => ((refusals += 1) <= 3 ? Promise.resolve(false) : park(...args));
    const early = orders.handle('a', 1);
    await settled();
    for (const [pauseMs, count] of [
      [29, 1],
      [1, 2],
      [59, 2],
      [1, 3],
      [119, 3],
      [1, 4],
    ] as const) {
      await orders.clock.advance(pauseMs);
      expect(refusals).toBe(count);
    }
    await expect(early).resolves.toBe('skipped');
    expect(await orders.parked()).toEqual([1]);
  });
});

describe('a store outage', () => {
  it('is reported until an event is applied, or until no event has failed for two ack waits', async () => {
    const orders = new Orders({ ackWaitMs: 1_000 });
    const fail = async () => {
      orders.store.isDown = new Error('connect ECONNREFUSED');
      await expect(orders.handle('a', 0)).rejects.toThrow('connect ECONNREFUSED');
      expect(orders.problems.list().map(describeProblem)[0]).toMatch(
        /until the event store works: .*connect ECONNREFUSED; check the database$/,
      );
      orders.store.isDown = undefined;
    };
    expect(orders.problems.list().map(describeProblem)[0]).toBeUndefined();
    await fail();
    await orders.clock.advance(2_000);
    expect(orders.problems.list().map(describeProblem)[0]).toBeUndefined();
    await fail();
    await orders.handle('a', 0);
    expect(orders.problems.list().map(describeProblem)[0]).toBeUndefined();
  });
});

describe('a read-only database', () => {
  it('is reported even without events, until it accepts writes again', async () => {
    const orders = new Orders();
    let isReadOnly = true;
    orders.store.assertWritable = () => (isReadOnly ? Promise.reject(new StoreReadOnlyError()) : Promise.resolve());
    orders.counting.start();
    await orders.clock.advance(100);
    expect(orders.problems.list().map(describeProblem)[0]).toMatch(
      /the event store works: the database of the event store is read-only/,
    );
    isReadOnly = false;
    await orders.clock.advance(100);
    expect(orders.problems.list().map(describeProblem)[0]).toBeUndefined();
  });
});

it('an unresponsive store is reported, and does not block shutdown', async () => {
  const orders = new Orders();
  orders.store.assertWritable = () => new Promise(() => undefined);
  orders.counting.start();
  await orders.clock.advance(9_000);
  expect(orders.problems.list().map(describeProblem)[0]).toBeUndefined();
  await orders.clock.advance(2_000);
  expect(orders.problems.list().map(describeProblem)[0]).toMatch(/does not respond, or handlers hold all connections/);
  await orders.counting.stop();
});

it('a stall names the event store while an event waits for a lock, and the handler once it runs', async () => {
  const orders = new Orders({ ackWaitMs: 1_000 });
  const [lock, isReady] = [latch(), latch()];
  const { advance } = orders.store;
  orders.store.advance = async (...args) => {
    await lock.wait();
    return advance.apply(orders.store, args);
  };
  orders.isReady = isReady.promise;
  const causes = () => orders.pipeline.stalls.findStalls(Infinity).map(({ cause }) => cause);
  orders.deliver('locked', 0, 0);
  await orders.clock.advance(3_000);
  expect(causes()).toEqual([expect.stringMatching(/^event 1 is waiting for the event store, .* is locked/)]);
  lock.open();
  await eventually(() => expect(causes()).toEqual(['event 1 has not returned from the handler']));
  isReady.open();
  await eventually(() => expect(causes()).toEqual([]));
});

it('rolls back a hanging run as soon as its event is dead-lettered on request', async () => {
  const orders = new Orders({ ackWaitMs: 1_000, deadLetter: { subject: 'dead' } });
  const isReady = latch();
  orders.isReady = isReady.promise;
  orders.deliver('a', 0, 0);
  await orders.clock.advance(3_000);
  await settled();
  orders.requests.replace([
    { service: 'orders', subject: 'ticket:updated', sequence: 1, timestampNs: 1, by: '', at: '' },
  ]);
  orders.pipeline.abortRequestedRuns();
  orders.isReady = undefined;
  // It would wait for the lock of an open transaction, and be stale after a commit.
  expect(await orders.handle('a', 0)).toBeUndefined();
  expect(orders.ran).toEqual(['a.0']);
  isReady.open();
});

it('lets the store clean up at once if an operator aborts a run before its handler is called', async () => {
  const orders = new Orders({ deadLetter: { subject: 'dead' } });
  const [lock, ended] = [latch(), latch()];
  const { transaction } = orders.store;
  orders.store.transaction = async (work) => {
    await lock.promise;
    return transaction.call(orders.store, (tx) =>
      work(tx).catch((error: unknown) => waitForHandler(error).then(ended.open)),
    );
  };
  orders.deliver('a', 0, 0);
  orders.requests.replace([
    { service: 'orders', subject: 'ticket:updated', sequence: 1, timestampNs: 1, by: '', at: '' },
  ]);
  orders.pipeline.abortRequestedRuns();
  lock.open();
  await ended.promise;
  expect(orders.ran).toEqual([]);
});

it('a slow gap query is not reported as a problem', async () => {
  const orders = new Orders();
  orders.store.gaps = () => new Promise(() => undefined);
  orders.counting.start();
  await orders.clock.advance(30_000);
  expect(orders.problems.list().map(describeProblem)[0]).toBeUndefined();
  await orders.clock.advance(40_000);
  expect(orders.problems.list().map(describeProblem)[0]).toMatch(/does not respond/);
  await orders.counting.stop();
});

describe('the next poll for due events', () => {
  /** Counts the polls. The callback gives the duration of each poll from its number. */
  function recordPolls(orders: Orders, getDurationMs: (poll: number) => number) {
    const { dueParked } = orders.store;
    const polls: number[] = [];
    orders.store.dueParked = async (...args) => {
      polls.push(orders.clock.nowMs());
      const tookMs = getDurationMs(polls.length);
      if (tookMs > 0) await new Promise<void>((resolve) => orders.clock.after(tookMs, resolve));
      return dueParked.apply(orders.store, args);
    };
    orders.counting.start();
    return polls;
  }

  it('starts immediately after a poll that was blocked by a database outage', async () => {
    const orders = new Orders();
    const polls = recordPolls(orders, (poll) => (poll === 3 ? 60_000 : 0));
    await orders.clock.advance(61_000);
    expect(polls.length).toBeGreaterThan(5);
    await orders.counting.stop();
  });

  it('starts ten seconds later if every poll is slow', async () => {
    const orders = new Orders();
    const polls = recordPolls(orders, () => 1_000);
    await orders.clock.advance(60_000);
    expect(polls.length).toBeGreaterThan(4);
    expect(polls.length).toBeLessThan(9);
    await orders.counting.stop();
  });
});

it('the store is not probed for writability while events are being applied', async () => {
  const orders = new Orders();
  let polls = 0;
  orders.store.assertWritable = () => Promise.resolve(void (polls += 1));
  await orders.handle('a', 0);
  orders.counting.start();
  await orders.clock.advance(4_000);
  await orders.handle('a', 1);
  await orders.clock.advance(4_000);
  expect(polls).toBe(0);
  await orders.clock.advance(2_000);
  expect(polls).toBe(1);
});

describe('a parked event', () => {
  it.each([
    ['has failed', {}],
    ['was deferred without an attempt', { isUncounted: true }],
  ])('does not run if it %s in another instance while it was waiting here', async (_, counting) => {
    const orders = new Orders();
    await orders.handle('a', 1);
    orders.pipeline.pause();
    await orders.handleAndRunParked('a', 0);
    const [parked] = await orders.store.listParked('orders', { limit: 1 });
    const failure = { notBeforeMs: orders.clock.epochMs() + 3_600_000, lastError: 'declined', ...counting };
    await orders.store.transaction((tx) => orders.store.failParked(tx, parked!, failure));
    expect(orders.pipeline.waitingCount()).toBe(1);
    orders.pipeline.resume();
    await orders.untilAtRest();
    expect([orders.ran, await orders.parked()]).toEqual([['a.0'], [1]]);
  });

  it('is reported with its handler as the cause if that hangs', async () => {
    const orders = new Orders({ ackWaitMs: 1_000 });
    const isReady = latch();
    await orders.handle('a', 1);
    orders.pipeline.pause();
    await orders.handleAndRunParked('a', 0);
    orders.isReady = isReady.promise;
    orders.pipeline.resume();
    await orders.clock.advance(3_000);
    await eventually(() =>
      expect(orders.pipeline.stalls.findStalls(Infinity)).toMatchObject([
        { cause: 'event 2 has not returned from the handler' },
      ]),
    );
    isReady.open();
  });

  it('stays parked if its handler fails, as do its successors', async () => {
    const orders = new Orders({ retry: { delayMs: 60_000, maxDelayMs: 60_000, jitter: 0 } });
    for (const version of [1, 2]) await orders.handle('a', version);
    orders.failures.set('a.1', new Error('sold out'));
    await orders.handleAndRunParked('a', 0);
    expect(orders.ran).toEqual(['a.0']);
    const [first, second] = await orders.store.listParked('orders', { limit: 2 });
    expect([first?.attempts, first?.lastError, second?.attempts]).toEqual([1, 'Error: sold out', 0]);
    expect(orders.events).toContainEqual(
      expect.objectContaining({ type: 'handlerError', next: 'parked', deliveries: 1 }),
    );
  });

  it('is dead-lettered after a final failure, and the gap it leaves stays open', async () => {
    const orders = new Orders({ deadLetter: { subject: 'dead' }, maxDeliveries: 5 });
    for (const version of [1, 2]) await orders.handle('a', version);
    orders.failures.set('a.1', new FinalFailure('gone'));
    await orders.handleAndRunParked('a', 0);
    expect(orders.deadLetters).toEqual([['dead', expect.anything()]]);
    expect(await orders.parked()).toEqual([2]);
    expect(orders.types()).toEqual(['parked', 'parked', 'handlerError', 'deadLettered']);
  });

  it('is dead-lettered after `maxDeliveries` runs if its failures cannot be stored, which is reported once', async () => {
    const orders = new Orders({ maxDeliveries: 3, deadLetter: { subject: 'ticket:dead' }, retry: { delayMs: 0 } });
    const refusal = new Error('invalid byte sequence');
    orders.store.failParked = () => Promise.reject(refusal);
    orders.failures.set('a.1', new Error('sold out'));
    orders.counting.start();
    await orders.handle('a', 1);
    await orders.handleAndRunParked('a', 0);
    for (let sweeps = 0; sweeps < 4; sweeps += 1) {
      await orders.clock.advance(100);
      await quietFor(20);
    }
    expect(orders.deadLetters).toEqual([['ticket:dead', expect.objectContaining({ deliveries: 3 })]]);
    expect(orders.sweepFailures).toEqual([expect.objectContaining({ cause: refusal })]);
  });

  it('is dead-lettered if its commit always fails after the handler has run', async () => {
    const orders = new Orders({ maxDeliveries: 1, deadLetter: { subject: 'ticket:dead' } });
    const { transaction } = orders.store;
    await orders.handle('a', 1);
    orders.store.transaction = (work) =>
      transaction(async (tx) => {
        const result = await work(tx);
        if (orders.ran.at(-1) === 'a.1') {
          orders.ran.push('rolled back');
          throw new Error('violates a deferred constraint');
        }
        return result;
      });
    await orders.handleAndRunParked('a', 0);
    await quietFor(20);
    expect(orders.deadLetters).toHaveLength(1);
  });

  it('stores its error message in a form that is safe to store and print', async () => {
    const orders = new Orders();
    orders.failures.set('a.1', new Error('unexpected text: "a\u0000b"'));
    await orders.handle('a', 1);
    await orders.handleAndRunParked('a', 0);
    await quietFor(20);
    const [parked] = await orders.store.listParked('orders', { limit: 1 });
    expect(parked?.lastError).toBe('Error: unexpected text: "a\\u0000b"');
  });

  it('is removed as stale if a later run finds it already applied', async () => {
    const orders = new Orders();
    await orders.handle('a', 1);
    for (const version of [0, 1])
      await orders.store.transaction((tx) => orders.store.advance(tx, { ...rules, version }));
    orders.counting.start();
    await orders.clock.advance(100);
    await orders.clock.advance(0);
    expect(orders.ran).toEqual([]);
    expect(orders.events.at(-1)).toMatchObject({ type: 'unparked', outcome: 'stale' });
  });

  it('finds its handler by subject if the method has been renamed', async () => {
    const store = new Store({ sweepMs: 100 });
    const before = new Orders({}, store, 'Tickets.changed');
    await before.handle('a', 1);
    const after = new Orders({}, store, 'Tickets.updated');
    await after.handleAndRunParked('a', 0);
    expect(after.ran).toEqual(['a.0', 'a.1']);
  });
});

describe('the sweeper', () => {
  it('runs due events left by another process, in order', async () => {
    const store = new Store({ sweepMs: 100 });
    const dead = new Orders({}, store);
    for (const version of [1, 2]) await dead.handle('a', version);
    await store.transaction((tx) => store.advance(tx, { ...rules, version: 0 }));
    const orders = new Orders({}, store);
    orders.counting.start();
    await orders.clock.advance(99);
    expect(orders.ran).toEqual([]);
    await orders.clock.advance(1);
    await orders.clock.advance(0);
    expect(orders.ran).toEqual(['a.1', 'a.2']);
  });

  it('runs all due events, but fetches only a limited number for a paused handler', async () => {
    const orders = new Orders({}, await storeWithDue(450));
    orders.pipeline.pause();
    orders.counting.start();
    for (let sweeps = 0; sweeps < 5; sweeps += 1) {
      await orders.clock.advance(100);
      await orders.untilAtRest();
    }
    expect([orders.pipeline.waitingCount(), orders.ran]).toEqual([200, []]);
    orders.pipeline.resume();
    await eventually(async () => {
      await orders.clock.advance(100);
      return orders.ran.length === 450;
    });
  });

  it("does not block an event behind those waiting for another subject's handler", async () => {
    const store = await storeWithDue(1_500, 'ticket:paused');
    await leaveDue(store, 'last', 'ticket:updated');
    const orders = new Orders({}, store);
    orders.pausedSubject = 'ticket:paused';
    orders.counting.start();
    for (let sweeps = 0; sweeps < 5; sweeps += 1) await orders.clock.advance(100);
    await eventually(() => orders.ran.includes('last.1'));
  });

  it('reports a gap once it is old enough, and counts it while it is open', async () => {
    const orders = new Orders({ gapWarnMs: 1 });
    await orders.handle('a', 2);
    await quietFor(5);
    orders.counting.start();
    await orders.clock.advance(100);
    const gap = { consumer: 'orders', stream: 'ticket', key: 'a', expected: 0, parked: 1 };
    expect(orders.events).toContainEqual(expect.objectContaining({ type: 'gapOpen', ...gap }));
    expect(orders.counting.openGapCount).toBe(1);
    await orders.handle('a', 0);
    await orders.handle('a', 1);
    await orders.clock.advance(100);
    expect(orders.counting.openGapCount).toBe(0);
  });

  it('reports a store outage once, and resumes after it', async () => {
    const orders = new Orders();
    orders.store.isDown = new Error('the database is away');
    orders.counting.start();
    for (let sweeps = 0; sweeps < 3; sweeps += 1) await orders.clock.advance(100);
    expect(orders.sweepFailures).toEqual([orders.store.isDown]);
    orders.store.isDown = undefined;
    await orders.clock.advance(100);
    expect(orders.store.pruned).toBe(1);
  });

  it('removes old ids until none is left, however many there are', async () => {
    const orders = new Orders();
    let old = 20_000;
    orders.store.prune = () => {
      const removed = Math.min(old, 5_000);
      old -= removed;
      return Promise.resolve(removed);
    };
    orders.counting.start();
    await orders.clock.advance(1_000);
    expect(old).toBe(0);
  });

  it('without a retention, keeps the ids and removes run counts after 30 days', async () => {
    const orders = new Orders();
    orders.store.retentionMs = Infinity;
    const { store } = orders;
    const consumer = 'orders/ticket:updated#runs';
    const record = (days: number) =>
      store.transaction((tx) => store.recordRun(tx, consumer, String(days), Date.now() - days * 86_400_000));
    for (const days of [29, 31]) await record(days);
    orders.counting.start();
    await orders.clock.advance(1_000);
    expect([store.pruned, await record(29), await record(31)]).toEqual([0, false, true]);
  });

  it('removes old ids once a minute, and leaves no timer after its stop', async () => {
    const orders = new Orders();
    orders.counting.start();
    await orders.clock.advance(59_000);
    expect(orders.store.pruned).toBe(1);
    await orders.clock.advance(2_000);
    expect(orders.store.pruned).toBe(2);
    await orders.counting.stop();
    expect(orders.clock.pendingCount()).toBe(0);
  });
});

it('a gate runs its handler without creating a signal', async () => {
  await expect(new Orders().handle('a', 0)).resolves.toBeUndefined();
});

describe('a reused version', () => {
  it('fails if the event with that version was parked and then applied', async () => {
    const other = new Orders();
    await other.handle('a', 1);
    const orders = new Orders({}, other.store);
    await orders.handleAndRunParked('a', 0);
    await orders.handle('a', 1);
    await expect(other.handle('a', 1, 'changed')).rejects.toMatchObject({ code: 'STAN_REUSED_VERSION' });
    expect([orders.ran, other.ran]).toEqual([['a.0', 'a.1'], []]);
  });

  it('makes a parked event a dead letter if another event with its version overtakes it', async () => {
    const other = new Orders();
    await other.handle('a', 1);
    await other.counting.stop();
    await other.handle('a', 0);
    const orders = new Orders({ deadLetter: { subject: 'dead' } }, other.store);
    await orders.handle('a', 1, 'changed');
    orders.counting.start();
    await eventually(async () => (await orders.clock.advance(100), (await orders.parked()).length === 0));
    await orders.untilAtRest();
    expect(orders.deadLetters).toMatchObject([['dead', { error: { name: 'ReusedVersionError' } }]]);
  });

  it('does not fail for a redelivery, or if a corrected event follows a failed one', async () => {
    const orders = new Orders();
    orders.failures.set('a.0.wrong', new FinalFailure());
    await expect(orders.handle('a', 0, 'wrong')).rejects.toThrow(FinalFailure);
    await orders.handle('a', 0);
    orders.deliver('a', 0, 1);
    await orders.untilAtRest();
    expect(orders.types()).toEqual(['deliverySkipped']);
  });

  it('is compared after a later version was applied, but not if it was skipped', async () => {
    const orders = new Orders();
    for (const version of [0, 1]) await orders.handle('a', version);
    await expect(orders.handle('a', 0, 'changed')).rejects.toMatchObject({ code: 'STAN_REUSED_VERSION' });
    await orders.store.transaction((tx) =>
      orders.store.skip(tx, { consumer: 'orders', stream: 'ticket', key: 'a', version: 2 }),
    );
    expect(await orders.handle('a', 2)).toBe('skipped');
  });
});
