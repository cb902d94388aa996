// @module-tag slow
import { UseInterceptors } from '@nestjs/common';
import type { CallHandler } from '@nestjs/common';
import { StanBatch, StoreSchemaError, durableQueue } from 'nestjs-stan';
import type { StanContext, StanEventStore, StanServerOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { timeout } from 'rxjs';
import { describe, expect, it } from 'vitest';
import type { Handle } from '../support/contract.js';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually, latch } from '../support/wait.js';

const byValue = { id: (item: number) => String(item) };
const sorted = (items: readonly number[]) => [...items].sort((a, b) => a - b);

/** Like a mongoose document, it is skipped once it has been saved, even if the transaction was rolled back. */
class Entity {
  isSaved = false;

  constructor(readonly value: number) {}
}

/** An atomic write of entities. `check` may throw to roll it back. */
function saveTo(stored: number[], check: (values: number[]) => void) {
  return (entities: Entity[]) => {
    const values = entities.filter(({ isSaved }) => !isSaved).map(({ value }) => value);
    for (const entity of entities) entity.isSaved = true;
    check(values);
    stored.push(...values);
  };
}

function rejectSeven(values: number[]): void {
  if (values.includes(7)) throw new Error('seven');
}

contract('StanBatch', (t) => {
  /** Starts a service with one handler, and collects what its server reports. */
  async function start(
    subject: string,
    handle: Handle,
    options: StanSubscriptionOptions = {},
    server: Partial<StanServerOptions> = {},
  ) {
    const [errors, handled, deadLettered] = [[] as unknown[], [] as number[], [] as number[]];
    const app = await t.app({
      controllers: [listenerFor(subject, { ...durableQueue('views'), startAt: 'first', ...options }, handle)],
      server,
      onServer: (started) => {
        started.on('handlerError', ({ error }) => errors.push(error));
        started.on('handled', ({ sequence }) => handled.push(sequence));
        started.on('deadLettered', ({ sequence }) => deadLettered.push(sequence));
      },
    });
    return { ...app, errors, handled, deadLettered };
  }

  async function publish(values: readonly unknown[]): Promise<string> {
    const subject = fresh('views');
    await emitAll(await t.client(), subject, values);
    return subject;
  }

  function addTo(batch: StanBatch<number>): Handle {
    return (item: number, context: StanContext) => batch.add(item, context);
  }

  /** Holds back the first `count` events, so that they land in one batch. */
  function addTogether(batch: StanBatch<number>, count: number): Handle {
    const all = latch();
    let arrived = 0;
    return async (item: number, context: StanContext) => {
      if ((arrived += 1) === count) all.open();
      await all.promise;
      await batch.add(item, context);
    };
  }

  it('dead-letters only the bad event, and writes the others once', async () => {
    const subject = await publish(upTo(50));
    const written: number[] = [];
    const write = (items: number[]) => {
      if (items.includes(7)) throw new Error('seven');
      written.push(...items);
    };
    const batch = new StanBatch(write, { inbox: byValue });
    const handle = addTogether(batch, 50);
    const options = { maxDeliveries: 1, deadLetter: { subject: fresh('dead') } };
    const service = await start(subject, handle, options, { store: new MemoryEventStore() });
    await eventually(() => service.handled.length === 49 && service.deadLettered.length === 1);
    expect(service.deadLettered).toEqual([8]);
    expect(service.errors).toEqual([new Error('seven')]);
    expect(sorted(written)).toEqual(upTo(50).filter((item) => item !== 7));
  });

  type AddEntity = (batch: StanBatch<Entity>, entity: Entity, context: StanContext) => Promise<void>;

  it.each<[string, AddEntity, object]>([
    ['without an inbox', (batch, entity, context) => batch.add(entity, context), {}],
    ['with an inbox', (batch, entity, context) => batch.add(entity, context), { inbox: { id: 'delivery' } }],
    [
      'if the handler adds the same entity again',
      (batch, entity, context) => batch.add(entity, context).catch(() => batch.add(entity, context)),
      { inbox: { id: 'delivery' } },
    ],
    [
      'if the handler swallows the errors of good events',
      (batch, entity, context) => batch.add(entity, context).catch(() => rejectSeven([entity.value])),
      {},
    ],
  ])('stores every acked entity although one is bad, and uses up no delivery: %s', async (_name, add, batchOptions) => {
    const subject = await publish(upTo(20));
    const stored: number[] = [];
    const batch = new StanBatch(saveTo(stored, rejectSeven), batchOptions);
    const all = latch();
    const handle: Handle = async (value: number, context) => {
      if (value === 19) all.open();
      await all.promise;
      await add(batch, new Entity(value), context);
    };
    const options = { maxDeliveries: 1, deadLetter: { subject: fresh('dead') } };
    const service = await start(subject, handle, options, { store: new MemoryEventStore() });
    await eventually(() => service.handled.length + service.deadLettered.length === 20);
    expect(sorted(stored)).toEqual(upTo(20).filter((value) => value !== 7));
    expect(service.deadLettered).toEqual([8]);
    expect(service.errors).toEqual([new Error('seven')]);
  });

  it.each<[string, (entity: Entity) => Entity | { entity: Entity }]>([
    ['as the item', (entity) => entity],
    ['an ORM entity inside plain data', (entity) => ({ entity: Object.assign(entity, { $__: {} }) })],
  ])('fails the events of cached entities that a failed write has changed: %s', async (_name, toItem) => {
    const subject = await publish([6, 7]);
    const stored: number[] = [];
    const save = saveTo(stored, rejectSeven);
    const batch = new StanBatch((items: ReturnType<typeof toItem>[]) =>
      save(items.map((item) => ('entity' in item ? item.entity : item))),
    );
    const cache = upTo(8).map((value) => new Entity(value));
    const all = latch();
    const handle: Handle = async (value: number, context) => {
      if (value === 7) all.open();
      await all.promise;
      await batch.add(toItem(cache[value]!), context);
    };
    const service = await start(subject, handle, { maxDeliveries: 1, deadLetter: { subject: fresh('dead') } });
    await eventually(() => service.handled.length + service.deadLettered.length === 2);
    expect([stored, service.handled]).toEqual([[], []]);
    const rejection = { code: 'STAN_INVALID_OPTION', option: 'item', cause: new Error('seven') };
    expect(service.errors).toMatchObject([rejection, rejection]);
  });

  it('runs the handlers of good events once if a failed write leaves their class instances unchanged', async () => {
    const subject = await publish(upTo(10));
    const batch = new StanBatch((items: Entity[]) => rejectSeven(items.map(({ value }) => value)));
    const [all, runs] = [latch(), [] as number[]];
    const handle: Handle = async (value: number, context) => {
      if (runs.push(value) === 10) all.open();
      await all.promise;
      await batch.add(new Entity(value), context);
    };
    const service = await start(subject, handle, { maxDeliveries: 1, deadLetter: { subject: fresh('dead') } });
    await eventually(() => service.handled.length === 9 && service.deadLettered.length === 1);
    expect(sorted(runs.filter((value) => value !== 7))).toEqual(upTo(10).filter((value) => value !== 7));
  });

  it('keeps accepting a shared instance that a failed write has only read', async () => {
    const subject = await publish(upTo(10));
    const stored: number[] = [];
    const batch = new StanBatch((items: { value: number; owner: Entity }[]) => {
      const values = items.map(({ value }) => value);
      rejectSeven(values);
      stored.push(...values);
    });
    const owner = new Entity(0);
    const handle: Handle = (value: number, context) => batch.add({ value, owner }, context);
    const service = await start(subject, handle, { maxDeliveries: 1, deadLetter: { subject: fresh('dead') } });
    await eventually(() => service.handled.length + service.deadLettered.length === 10);
    expect(sorted(stored)).toEqual(upTo(10).filter((value) => value !== 7));
  });

  it('reruns a manual-ack handler that returned before its entity was written', async () => {
    const subject = await publish(upTo(10));
    const stored: number[] = [];
    const batch = new StanBatch(saveTo(stored, rejectSeven));
    const all = latch();
    const handle: Handle = (value: number, context) => {
      if (value === 9) all.open();
      const added = all.promise.then(() => batch.add(new Entity(value), context));
      added.then(() => context.ack()).catch(() => undefined);
    };
    await start(subject, handle, { ackMode: 'manual' });
    await eventually(() => expect(sorted(stored)).toEqual([0, 1, 2, 3, 4, 5, 6, 8, 9]));
    await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(1));
  });

  it.each([
    [2, [1], []],
    [Infinity, [], [new Error('conflict')]],
  ])('writes a fresh entity after each of %d transaction conflicts, up to a limit', async (count, values, errors) => {
    const subject = await publish([1]);
    const stored: number[] = [];
    let writes = 0;
    const write = saveTo(stored, () => {
      if ((writes += 1) <= count) throw new Error('conflict');
    });
    const batch = new StanBatch(write, { inbox: { id: 'delivery' } });
    const store = Object.assign(new MemoryEventStore(), { isConflict: ({ message }) => message === 'conflict' });
    const handle: Handle = (value: number, context) => batch.add(new Entity(value), context);
    const service = await start(subject, handle, {}, { store });
    await eventually(() => service.handled.length + service.errors.length > 0);
    expect([stored, service.errors]).toEqual([values, errors]);
  });

  it('reports writes that hang as a stall, and frees their slots', async () => {
    const subject = await publish([1, 2]);
    const written: number[] = [];
    let hangs = true;
    const write = (items: number[]) => (hangs ? new Promise(() => undefined) : void written.push(...items));
    const batch = new StanBatch(write, { size: 1, concurrency: 1 });
    const giveUp = UseInterceptors({ intercept: (_: unknown, next: CallHandler) => next.handle().pipe(timeout(10)) });
    const options = { ...durableQueue('views'), ackWaitMs: 1_000 };
    const { server } = await t.app({ controllers: [listenerFor(subject, options, addTo(batch), [giveUp])] });
    const stall = `the StanBatch of "${subject}" in Listener.handle has been stalled`;
    const patiently = { timeoutMs: 20_000 };
    await t.eventually(() => expect(server.problems().join()).toContain(stall), patiently);
    hangs = false;
    await t.eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0), patiently);
    // A run that has timed out may still get its item written before its retry does.
    expect(new Set(written)).toEqual(new Set([1, 2]));
    expect(server.problems()).toEqual([]);
  });

  it('drops the waiting item of a run that has failed, since its retry adds it again', async () => {
    const subject = await publish([1, 2]);
    const written: number[] = [];
    const retried = latch();
    const write = (items: number[]) => retried.promise.then(() => written.push(...items));
    const batch = new StanBatch(write, { size: 1, concurrency: 1 });
    let runsOfTwo = 0;
    const handle: Handle = async (item: number, context) => {
      const added = batch.add(item, context);
      if (item === 2 && (runsOfTwo += 1) === 1) throw new Error('once');
      if (item === 2) retried.open();
      await added;
    };
    const service = await start(subject, handle, { retry: { attempts: 2, delayMs: 1 } });
    await eventually(() => service.handled.length === 2);
    expect(written).toEqual([1, 2]);
  });

  it('fails to start if the store of a batch lacks its tables, but not if the store is down', async () => {
    const startWith = (error: Error) => {
      const Listener = listenerFor(fresh('views'), durableQueue('views'), () => undefined);
      class Views extends Listener {
        readonly batch = new StanBatch(() => undefined, { inbox: byValue });
      }
      const store = Object.assign(new MemoryEventStore(), { prepare: () => Promise.reject(error) });
      return t.app({ controllers: [Views], server: { store } });
    };
    await expect(startWith(new StoreSchemaError('stats', 1, 0))).rejects.toMatchObject({ code: 'STAN_STORE_SCHEMA' });
    expect((await startWith(new Error('connection refused'))).server.load()).toHaveLength(1);
  });

  it('acks after the write, and a shutdown waits for running and queued writes', async () => {
    const subject = await publish(upTo(6));
    const written: number[] = [];
    const finish = latch();
    const write = async (items: number[]) => {
      await finish.promise;
      written.push(...items);
    };
    const batch = new StanBatch(write, { size: 2, concurrency: 1, inbox: byValue });
    const service = await start(subject, addTo(batch), {}, { store: new MemoryEventStore() });
    await eventually(() => service.server.load()[0]?.running === 6);
    expect(await t.broker.facts.pendingCount(subject)).toBe(6);
    const closed = service.close();
    await eventually(() => service.log.some(({ text }) => text.includes('6 running handlers')));
    finish.open();
    await closed;
    expect(written).toEqual(upTo(6));
    await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));
  });

  it('writes each id once, also the ids that the handler option inbox has recorded', async () => {
    const subject = await publish([1]);
    const store = new MemoryEventStore();
    const before = await start(subject, () => undefined, { inbox: byValue }, { store });
    await eventually(() => before.handled.length === 1);
    await before.close();

    await emitAll(await t.client(), subject, [1, 2, 2, 3, 2]);
    const writes: number[][] = [];
    const batch = new StanBatch<number>((items) => void writes.push(items), { inbox: byValue });
    const after = await start(subject, addTo(batch), {}, { store });
    await eventually(() => after.handled.length === 5);
    await emitAll(await t.client(), subject, [3]);
    await eventually(() => after.handled.length === 6);
    expect(writes.flat()).toEqual([2, 3]);
    expect(writes).not.toContainEqual([]);
  });

  it('fails a duplicate together with its original', async () => {
    const subject = await publish([1, 1]);
    const handle = addTogether(new StanBatch<number>(() => Promise.reject(new Error('no')), { inbox: byValue }), 2);
    const service = await start(subject, handle, {}, { store: new MemoryEventStore() });
    await eventually(() => service.errors.length === 2);
    expect(service.handled).toEqual([]);
  });

  it('does not skip an event as a duplicate if JSON.parse may have rounded its id', async () => {
    const subject = await publish([2 ** 60, 2 ** 60]);
    const handle = addTogether(new StanBatch<number>(() => undefined, { inbox: byValue }), 2);
    const service = await start(subject, handle, {}, { store: new MemoryEventStore() });
    await eventually(() => service.errors.length === 1 && service.handled.length === 1);
    expect(service.errors).toMatchObject([{ code: 'STAN_UNUSABLE_KEY' }]);
  });

  it('keeps the ids of handlers and of stores apart when they share a batch', async () => {
    const subjects = [await publish([1, 2]), await publish([1, 2])];
    const written: number[] = [];
    const batch = new StanBatch<number>((items) => void written.push(...items), { inbox: byValue });
    const handle = addTogether(batch, 8);
    const stores: StanEventStore[] = [new MemoryEventStore(), new MemoryEventStore()];
    for (const [index, store] of stores.entries()) {
      const options = { queueGroup: 'views', durableName: `d${index}`, startAt: 'first' } as const;
      await t.app({ controllers: subjects.map((subject) => listenerFor(subject, options, handle)), server: { store } });
    }
    await eventually(() => written.length === 8);
    for (const store of stores) expect(await store.prune(Infinity)).toBe(4);
  });

  it('fails all items at once in an outage of the store, without using up deliveries, and health reports it', async () => {
    const subject = await publish(upTo(8));
    let [attempts, isDown] = [0, true];
    const store = new MemoryEventStore<undefined>({
      transaction: (work) => {
        attempts += 1;
        return isDown ? Promise.reject(new Error('connection refused')) : work(undefined);
      },
    });
    const written: number[] = [];
    const batch = new StanBatch<number>((items) => void written.push(...items), { inbox: byValue });
    const handle = addTogether(batch, 8);
    const options = { ackWaitMs: 2_000, maxDeliveries: 1, deadLetter: { subject: fresh('dead') } };
    const service = await start(subject, handle, options, { store });
    await eventually(() => service.errors.length >= 8);
    // Bisecting would take 15 transactions.
    expect(attempts).toBeLessThan(service.errors.length);
    expect(service.server.problems().join()).toContain('connection refused');
    isDown = false;
    await t.eventually(() => service.handled.length === 8);
    expect(sorted(written)).toEqual(upTo(8));
    expect(service.deadLettered).toEqual([]);
    expect(service.server.problems()).toEqual([]);
  });

  it('works with a store that has no recordInboxMany(), and isolates an id that the store rejects', async () => {
    const subject = await publish([3, 13, 2, 1]);
    class StrictStore extends MemoryEventStore {
      override recordInbox(...args: Parameters<MemoryEventStore['recordInbox']>) {
        return args[2].length > 1 ? Promise.reject(new Error('id too long')) : super.recordInbox(...args);
      }
    }
    const store = Object.assign(new StrictStore(), { recordInboxMany: undefined }) as unknown as StanEventStore;
    const written: number[] = [];
    const batch = new StanBatch<number>((items) => void written.push(...items), { inbox: byValue });
    const handle = addTogether(batch, 4);
    const service = await start(subject, handle, {}, { store });
    await eventually(() => service.handled.length === 3 && service.errors.length === 1);
    expect(sorted(written)).toEqual([1, 2, 3]);
  });

  it('prepares the store at the first add(), again after a failure, and then prunes it', async () => {
    let [prepareCount, pruneCount] = [0, 0];
    class CountingStore extends MemoryEventStore {
      override retentionMs = 60_000;
      override prepare() {
        return (prepareCount += 1) === 1 ? Promise.reject(new Error('starting up')) : super.prepare();
      }
      override prune(handledBefore: number) {
        pruneCount += 1;
        return super.prune(handledBefore);
      }
    }
    const subject = fresh('views');
    const batch = new StanBatch<number>(() => undefined, { inbox: byValue });
    const options = { retry: { attempts: 2, delayMs: 1 } };
    const service = await start(subject, addTo(batch), options, { store: () => new CountingStore({ sweepMs: 10 }) });
    expect(prepareCount).toBe(0);
    await emitAll(await t.client(), subject, [1]);
    await eventually(() => service.handled.length === 1 && pruneCount > 0);
    await emitAll(await t.client(), subject, [2]);
    await eventually(() => service.handled.length === 2);
    expect(prepareCount).toBe(2);
    expect(service.errors).toMatchObject([{ code: 'STAN_EVENT_STORE_FAILED' }]);
  });

  it('accepts several ids from one run, and the same id again after its write failed', async () => {
    const subject = await publish([1]);
    const written: number[] = [];
    let writeCount = 0;
    const write = (items: number[]) => {
      if ((writeCount += 1) === 1) throw new Error('once');
      written.push(...items);
    };
    const batch = new StanBatch(write, { inbox: byValue });
    const handle = async (item: number, context: StanContext) => {
      await batch.add(item, context).catch(() => batch.add(item, context));
      await batch.add(item + 1, context);
    };
    const service = await start(subject, handle, {}, { store: new MemoryEventStore() });
    await eventually(() => service.handled.length === 1);
    expect(written).toEqual([1, 2]);
  });

  describe('names the option in its error', () => {
    const plain = () => addTo(new StanBatch<number>(() => undefined));
    const withInbox = () => addTo(new StanBatch<number>(() => undefined, { inbox: { id: 'delivery' } }));
    const twice = (): Handle => {
      const [first, second] = [withInbox(), withInbox()];
      return async (item, context) => [await first(item, context), await second(item, context)];
    };
    const version = { stream: 's', key: () => 'k', version: () => 0 };
    const unnamed = { queueGroup: false, durableName: false } as const;

    it.each([
      ['the handler has an inbox', 'inbox', plain, { inbox: byValue }, {}],
      ['the handler has a version', 'version', withInbox, { version }, {}],
      ['the server has no store', 'store', withInbox, {}, { store: undefined }],
      ['two batches record the same delivery', 'inbox.id', twice, {}, {}],
      ['the handler has no stable name', 'inbox', withInbox, unnamed, { clientId: () => fresh('generated') }],
    ] as const)('if %s', async (_, option, createHandle, options, server) => {
      const store = new MemoryEventStore();
      const service = await start(await publish([1]), createHandle(), options, { store, ...server });
      await eventually(() => service.errors.length > 0);
      expect(service.errors[0]).toMatchObject({ code: 'STAN_INVALID_OPTION', option });
    });
  });

  it('rejects a second handler that would record under the same default consumer', async () => {
    const subject = await publish([1]);
    const errors: unknown[] = [];
    const listener = (durableName: string, options: StanSubscriptionOptions, handle: Handle) =>
      listenerFor(subject, { queueGroup: 'views', durableName, startAt: 'first', ...options }, handle);
    await t.app({
      controllers: [
        listener('a', { inbox: byValue }, () => undefined),
        listener('b', {}, addTo(new StanBatch<number>(() => undefined, { inbox: byValue }))),
      ],
      server: { store: new MemoryEventStore() },
      onServer: (server) => server.on('handlerError', ({ error }) => errors.push(error)),
    });
    await eventually(() => errors.length > 0);
    expect(errors[0]).toMatchObject({
      code: 'STAN_HANDLER_CONFLICT',
      message: expect.stringContaining('inbox.consumer'),
    });
  });
});
