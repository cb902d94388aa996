import { describe, expect, it } from 'vitest';

import {
  EarlyCommitError,
  EventStoreError,
  TransactionTimeoutError,
} from '../../../../lib/core/errors/stores-and-tools.js';
import { inTransaction } from '../../../../lib/core/exactly-once/gated-handler.js';
import { MemoryEventStore } from '../../../../lib/testing/memory-event-store.js';
import { FakeClock, settled } from '../../../support/fake-clock.js';
import { eventually, latch } from '../../../support/wait.js';

class Conflict extends Error {}

/** A store that recognizes conflicts by their error class. */
class ConflictingStore extends MemoryEventStore {
  override isConflict(error: unknown): boolean {
    return error instanceof Conflict;
  }
}

const store = new ConflictingStore();

describe('an event store transaction', () => {
  it('is retried after a delay on a conflict', async () => {
    const clock = new FakeClock();
    let runs = 0;
    const outcome = inTransaction(
      store,
      'count an event',
      async () => {
        if ((runs += 1) === 1) throw new Conflict();
        return 'counted';
      },
      clock,
    );
    await settled();
    expect([runs, clock.pendingCount()]).toEqual([1, 1]);
    await clock.advance(1_000);
    await expect(outcome).resolves.toBe('counted');
    expect(runs).toBe(2);
  });

  it.each([
    [2, ['other handler', 'loser commits', 'same handler']],
    [4, ['loser commits', 'other handler', 'same handler']],
  ])('after %i conflicts, ends in the order %j', async (conflicts, expected) => {
    const [order, lastRun, handler] = [[] as string[], latch(), {}];
    const noPause = { after: (_ms, callback) => (callback(), () => undefined) };
    // The transactions of a MemoryEventStore would wait for each other anyway.
    const concurrent = Object.assign(new ConflictingStore(), { transaction: (work) => work({}) });
    let runs = 0;
    const work = async () => {
      if ((runs += 1) <= conflicts) throw new Conflict();
      await lastRun.promise;
      order.push('loser commits');
    };
    const start = (name: string, owner: object) =>
      inTransaction(concurrent, 'count an event', async () => order.push(name), noPause, owner);
    const loser = inTransaction(concurrent, 'count an event', work, noPause, handler);
    await eventually(() => runs > conflicts);
    const others = [start('other handler', {}), start('same handler', handler)];
    await settled();
    lastRun.open();
    await Promise.all([loser, ...others]);
    expect(order).toEqual(expected);
  });

  it('runs at most six times, whether the handler or the store hits the conflict', async () => {
    for (const isHandler of [true, false]) {
      let runs = 0;
      const conflict = new Conflict();
      const outcome = inTransaction(
        store,
        'count an event',
        (_tx, run) => {
          runs += 1;
          return isHandler ? run(() => Promise.reject(conflict)) : Promise.reject(conflict);
        },
        { after: (_ms, callback) => (callback(), () => undefined) },
      );
      if (isHandler) await expect(outcome).rejects.toBe(conflict);
      else await expect(outcome).rejects.toMatchObject({ code: 'STAN_EVENT_STORE_FAILED', cause: conflict });
      expect(runs).toBe(6);
    }
  });

  it("rejects with a filter's error if the conflict that it replaces does not end", async () => {
    const delivery = { replacedErrors: [] as unknown[] };
    const handler = async () => {
      delivery.replacedErrors.push(new Conflict());
      throw new RangeError('from the filter');
    };
    const clock = { after: (_ms, callback) => (callback(), () => undefined) };
    const outcome = inTransaction(store, 'count an event', (_tx, run) => run(handler, delivery), clock);
    await expect(outcome).rejects.toThrow(RangeError);
    expect(delivery.replacedErrors).toHaveLength(6);
  });

  it('is not repeated after a conflict if the handler has committed by itself', async () => {
    const committing = new ConflictingStore();
    let runs = 0;
    committing.transaction = (work) =>
      work(undefined).catch((cause: unknown) => Promise.reject(new EarlyCommitError({ cause })));
    const handler = () => ((runs += 1), Promise.reject(new Conflict()));
    await expect(inTransaction(committing, 'count an event', (_tx, run) => run(handler))).rejects.toThrow(
      EarlyCommitError,
    );
    expect(runs).toBe(1);
  });

  it("rejects with the handler's error unchanged, and is not retried", async () => {
    let runs = 0;
    // A handler may throw a value that is not an Error.
    const thrown: unknown = 'sold out';
    const outcome = inTransaction(store, 'count an event', (_tx, run) => {
      runs += 1;
      return run(async () => {
        await Promise.resolve();
        throw thrown;
      });
    });
    await expect(outcome).rejects.toBe('sold out');
    expect(runs).toBe(1);
  });

  it('distinguishes a store failure from a handler failure, and names the failed step', async () => {
    const cause = new Error('the connection is lost');
    const outcome = inTransaction(store, 'park an early event', () => Promise.reject(cause));
    await expect(outcome).rejects.toBeInstanceOf(EventStoreError);
    await expect(outcome).rejects.toMatchObject({ cause });
    await expect(outcome).rejects.toThrow(/park an early event/);
  });

  it('rejects with the timeout if it expired during the handler, and as a store outage otherwise', async () => {
    const timeout = new TransactionTimeoutError('transaction_timeout', '10s');
    const slow = new MemoryEventStore();
    slow.transaction = async (work) => {
      await work(undefined);
      throw timeout;
    };
    await expect(inTransaction(slow, 'count an event', (_tx, run) => run(async () => undefined))).rejects.toBe(timeout);
    const parking = inTransaction(slow, 'park an early event', async () => undefined);
    await expect(parking).rejects.toMatchObject({ code: 'STAN_EVENT_STORE_FAILED', cause: timeout });
  });

  it("discards the handler's error if the store retries the transaction itself", async () => {
    const cause = new Error('the connection is lost');
    const repeating = new MemoryEventStore();
    repeating.transaction = async (work) => {
      await work(undefined).catch(() => undefined);
      await work(undefined);
      throw cause;
    };
    let runs = 0;
    const outcome = inTransaction(repeating, 'count an event', (_tx, run) =>
      run(async () => {
        if ((runs += 1) === 1) throw new Conflict();
      }),
    );
    await expect(outcome).rejects.toMatchObject({ code: 'STAN_EVENT_STORE_FAILED', cause, hasBegun: true });
  });
});
