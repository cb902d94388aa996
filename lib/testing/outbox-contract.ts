import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';

import type { StanEventStore } from '../core/store/event-store.js';
import type {
  OutboxFiring,
  OutboxReadScope,
  OutboxSchedule,
  OutboxScheduleInfo,
  OutboxSchedules,
} from '../core/store/outbox-schedules.js';
import type {
  NewOutboxEvent,
  OutboxEvent,
  OutboxQuery,
  OutboxStore,
  StoredOutboxEvent,
} from '../core/store/outbox-store.js';
import type { EventStoreCase } from './inbox-contract.js';

/**
 * What the outbox of every event store must do, as cases for any test runner:
 * `for (const { title, run } of outboxContract(makeStore)) it(title, run)`.
 * Each case uses its own service name, so all of them can share one database. Those whose titles begin with "schedules" pass
 * for an outbox that has none.
 * @param make - returns the prepared store under test; called once per case
 * @publicApi
 */
export function outboxContract(make: () => StanEventStore | Promise<StanEventStore>): EventStoreCase[] {
  const ofSchedules = Object.entries(scheduleCases).map(([title, check]) => ({
    title: `schedules: ${title}`,
    run: async () => {
      const fixture = await openFixture(await make());
      const { schedules } = fixture.outbox;
      if (schedules !== undefined) await check(toScheduleFixture(fixture, schedules));
      else
        await fixture.outbox.round(async (round) =>
          ok(round.fireSchedules === undefined, 'the outbox has fireSchedules(), but no schedules'),
        );
    },
  }));
  return Object.entries(cases)
    .map(([title, check]) => ({ title, run: async () => check(await openFixture(await make())) }))
    .concat(ofSchedules);
}

const now = 1_764_115_200_000;

const cases: Readonly<Record<string, (fixture: Fixture) => Promise<void>>> = {
  'returns an event as it was added, until it is removed': async ({ outbox, add, read }) => {
    for (const key of [undefined, '[1.0]', '{"$ne": null}', '$a.b', 'it\'s "a\\b" ?', 'ü\u{1F3AB}']) {
      const event = {
        subject: 'a"b\\c',
        key,
        headerText: 'stan-headers/1?id=1',
        ttlMs: key === undefined ? undefined : 9e12,
      };
      const payload = Buffer.from(key === undefined ? [] : [0, 255, 39, 92, 10, 128]);
      await add({ ...event, payload });
      const [stored] = await read();
      deepEqual(stored, { ...event, payload, ref: stored?.ref, refusals: 0 });
      deepEqual(await read({ exceptSubjects: [event.subject] }), []);
      await outbox.round((round) => round.remove([stored.ref]));
      deepEqual(await read(), []);
    }
  },
  'shows an event only after the commit, and never after a rollback': async ({ store, outbox, outside, ids }) => {
    const failure = new Error('the transaction fails');
    const failing = store.transaction(async (tx) => {
      await outbox.add(tx, createEvent({ id: 'rolled-back', key: 'k' }));
      throw failure;
    });
    await rejects(failing, (error) => error === failure);
    await store.transaction(async (tx) => {
      await outbox.add(tx, createEvent({ id: 'committed', key: 'k' }));
      deepEqual(await outside(ids), []);
    });
    deepEqual(await ids(), ['committed']);
  },
  'reports the end of a transaction that has added an event': async ({ store, outbox, outside, commits }) => {
    const getEnded = async (handle: unknown) => (await outbox.round((round) => round.inspect('a', [handle]))).ended;
    const handle = await store.transaction(async (tx) => {
      const added = await outbox.add(tx, createEvent({}));
      if (added !== undefined) deepEqual(await outside(() => getEnded(added)), []);
      equal(commits(), 0);
      return added;
    });
    if (handle === undefined) ok(commits() > 0, 'add() returned no handle, so the store has to call onCommit');
    else deepEqual(await getEnded(handle), [handle]);
  },
  'keeps the events of one transaction in the order of the calls, even with the same id': async ({ add, read }) => {
    const payloads = ['c', 'a', 'd', 'b'];
    await add(...payloads.map((text) => ({ id: 'same', key: 'k', payload: Buffer.from(text) })));
    deepEqual(
      (await read()).map(({ payload }) => String(payload)),
      payloads,
    );
  },
  'adds many events as it would add each': async ({ store, outbox, add, read, sweep }) => {
    const events = [
      { id: 'c', key: 'k', payload: Buffer.from([0, 255, 34, 92]), ttlMs: 9e12 },
      { id: 'replaced', dueAtMs: now + 1 },
      { id: 'a', key: 'NULL', subject: '{"a",\\b}' },
      { id: 'b', key: 'k', payload: Buffer.alloc(0) },
      { id: 'replaced', dueAtMs: now, payload: Buffer.from('last') },
    ].map(createEvent);
    await add({ id: 'before', key: 'k' });
    await store.transaction(async (tx) => {
      if (outbox.addMany !== undefined) await outbox.addMany(tx, events);
      else for (const event of events) await outbox.add(tx, event);
    });
    await add({ id: 'after', key: 'k' });
    equal(await sweep(now + 1), 1);
    const stored = await read();
    const expected = [createEvent({ id: 'before', key: 'k' }), ...events, createEvent({ id: 'after', key: 'k' })];
    const select = (all: readonly OutboxEvent[], wanted: string | undefined) =>
      all
        .filter(({ key }) => key === wanted)
        .map(({ subject, headerText, payload, ttlMs }) => ({ subject, headerText, payload, ttlMs }));
    for (const key of ['k', 'NULL']) deepEqual(select(stored, key), select(expected, key));
    deepEqual(select(stored, undefined), select(expected, undefined).slice(1));
  },
  'orders the events of a key by commit, not by add()': async ({ store, outbox, outside, add, ids }) => {
    let other: Promise<void> | undefined;
    let committed: string[] = [];
    await store.transaction(async (tx) => {
      await outbox.add(tx, createEvent({ id: 'added-first', key: 'k' }));
      other ??= outside(() => add({ id: 'added-second', key: 'k' }));
      // A store may make the second transaction wait for this one.
      await Promise.race([other, pause(300)]);
      committed = await outside(ids);
    });
    await other;
    const all = await ids();
    deepEqual(all.slice(0, committed.length), committed);
    deepEqual(all.sort(), ['added-first', 'added-second']);
  },
  'reads up to the limits, and skips the events that the relay has in memory': async ({ add, read, ids }) => {
    await add(...['1', '2', '3', '4'].map((id) => ({ id, key: 'k', payload: Buffer.alloc(100) })));
    deepEqual(await ids({ limit: 2 }), ['1', '2']);
    deepEqual(await ids({ maxBytes: 1 }), ['1']);
    deepEqual(await ids({ maxBytes: 201 }), ['1', '2', '3']);
    deepEqual(await ids({ limit: 1, exceptRefs: (await read({ limit: 2 })).map(({ ref }) => ref) }), ['3']);
  },
  'skips a stalled subject and the later events of its keys, but no others': async ({ add, ids }) => {
    await add({ id: 'before', key: 'k' }, { id: 'stalled', key: 'k', subject: 'slow' }, { id: 'behind', key: 'k' });
    await add({ id: 'stalled-without-key', subject: 'slow' }, { id: 'other-key', key: 'j' }, { id: 'without-key' });
    deepEqual((await ids({ exceptSubjects: ['slow'] })).sort(), ['before', 'other-key', 'without-key']);
  },
  'blocks the key of a refused event until that event is removed': async ({ outbox, add, read, ids, sweep }) => {
    await add({ id: 'refused', key: 'k' }, { id: 'behind', key: 'k' });
    const refs = (await read({ limit: 1 })).map(({ ref }) => ref);
    await add({ id: 'other', key: 'j' });
    const error = 'too "large", {a\\b}';
    await outbox.round((round) => round.refuse(refs.map((ref) => ({ ref, error, retryAtMs: now + 1_000 }))));
    equal(await sweep(now + 999), 0);
    deepEqual(await ids(), ['other']);
    equal(await sweep(now + 1_000), 1);
    deepEqual((await ids()).sort(), ['other', 'refused']);
    equal((await read()).find(({ ref }) => refs.includes(ref))?.refusals, 1);
    await outbox.round((round) => round.remove(refs));
    deepEqual((await ids()).sort(), ['behind', 'other']);
  },
  'holds delayed events back until they are due, and sweeps the earliest first': async ({ add, ids, sweep }) => {
    await add(...[3, 1, 2].map((seconds) => ({ id: `in-${seconds}`, dueAtMs: now + seconds * 1_000 })));
    equal(await sweep(now), 0);
    deepEqual(await ids(), []);
    equal(await sweep(now + 2_000, 1), 1);
    deepEqual(await ids(), ['in-1']);
    equal(await sweep(now + 2_000), 1);
    deepEqual((await ids()).sort(), ['in-1', 'in-2']);
  },
  'reads the delayed events of one sweep in the order of their due times': async ({ add, ids, sweep }) => {
    await add(...[3, 1, 2].map((id) => ({ id: String(id), addedAtMs: now + id, dueAtMs: now + id })));
    equal(await sweep(now + 3), 3);
    deepEqual(await ids(), ['1', '2', '3']);
  },
  'replaces the delayed event with the same subject and id': async ({ add, read, sweep }) => {
    const event = (text: string, dueAtMs: number) => ({ id: 'same', payload: Buffer.from(text), dueAtMs });
    await add(event('first', now), { ...event('other subject', now), subject: 'other' });
    await add(event('second', now), event('third', now + 1_000));
    equal(await sweep(now), 1);
    equal(await sweep(now + 1_000), 1);
    await add(event('after it was due', now));
    equal(await sweep(now), 1);
    deepEqual((await read()).map(({ payload }) => String(payload)).sort(), [
      'after it was due',
      'other subject',
      'third',
    ]);
  },
  'cancels a delayed event with the commit, and no other event': async ({ store, outbox, add, ids, sweep }) => {
    const cancel = (id: string, subject = 'orders') => store.transaction((tx) => outbox.cancel(tx, subject, id));
    await add({ id: 'cancelled', dueAtMs: now }, { id: 'kept', dueAtMs: now }, { id: 'immediate' });
    await rejects(
      store.transaction(async (tx) => {
        equal(await outbox.cancel(tx, 'orders', 'kept'), true);
        throw new RangeError('rolls back');
      }),
      RangeError,
    );
    deepEqual(
      [await cancel('cancelled', 'other'), await cancel('cancelled'), await cancel('cancelled')],
      [false, true, false],
    );
    await sweep(now);
    deepEqual([await cancel('kept'), await cancel('immediate')], [false, false]);
    deepEqual((await ids()).sort(), ['immediate', 'kept']);
  },
  'sweeps past an event that an open transaction has cancelled': async ({
    store,
    outbox,
    outside,
    add,
    ids,
    sweep,
  }) => {
    await add({ id: 'cancelled', dueAtMs: now - 1 }, { id: 'due', dueAtMs: now });
    await store.transaction(async (tx) => {
      await outbox.cancel(tx, 'orders', 'cancelled');
      // A store may limit the time of one sweep.
      for (let attempt = 0; attempt < 20 && (await outside(ids)).length === 0; attempt += 1)
        await outside(() => sweep(now));
      deepEqual(await outside(ids), ['due']);
    });
    await sweep(now);
    deepEqual(await ids(), ['due']);
  },
  'gives the lease to one owner at a time, until it is released or expires': async ({ outbox }) => {
    const acquire = (owner: string, ms = 600_000) => outbox.round((round) => round.acquireLease(owner, ms));
    const getLease = async (owner: string) => (await outbox.round((round) => round.inspect(owner, []))).lease;
    equal(await getLease('a'), 'free');
    const owners = ['a', 'b', 'c', 'd'];
    const outcomes = await Promise.all(owners.map((owner) => acquire(owner)));
    deepEqual([...outcomes].sort(), [false, false, false, true]);
    const holder = owners[outcomes.indexOf(true)] ?? '';
    await outbox.round((round) => round.releaseLease('e'));
    deepEqual([await getLease(holder), await getLease('e'), await acquire('e')], ['mine', 'other', false]);
    ok((await outbox.round((round) => round.inspect(holder, []))).leaseLeftMs > 300_000);
    equal(await acquire(holder), true);
    await outbox.round((round) => round.releaseLease(holder));
    deepEqual([await getLease(holder), await acquire('e', 1)], ['free', true]);
    await pause(20);
    deepEqual([await getLease('e'), await acquire('f')], ['free', true]);
  },
  'counts each event as waiting, refused or later': async ({ outbox, add, read }) => {
    const hasReadyEvents = async () => (await outbox.round((round) => round.inspect('a', []))).hasReadyEvents;
    await add({ id: 'later', addedAtMs: now + 1, dueAtMs: now + 1 });
    deepEqual(await outbox.stats(now), { waiting: 0, refused: 0, later: 1, oldestMs: 0 });
    equal(await hasReadyEvents(), false);
    await add({ id: 'refused', addedAtMs: now - 7_000 });
    const refusals = (await read()).map(({ ref }) => ({ ref, error: 'too large', retryAtMs: now + 1_000 }));
    await outbox.round((round) => round.refuse(refusals));
    await add({ id: 'waiting' }, { id: 'due', dueAtMs: now });
    deepEqual(await outbox.stats(now), { waiting: 2, refused: 1, later: 1, oldestMs: 7_000 });
    equal(await hasReadyEvents(), true);
  },
  'keeps the events and the leases of services apart': async ({ store, outbox, add }) => {
    const other = await openFixture(store);
    await add({ id: 'ready' }, { id: 'delayed', dueAtMs: now });
    await outbox.round((round) => round.acquireLease('a', 600_000));
    equal(await other.sweep(now), 0);
    deepEqual(await other.ids(), []);
    equal(await store.transaction((tx) => other.outbox.cancel(tx, 'orders', 'delayed')), false);
    deepEqual(await other.outbox.stats(now), { waiting: 0, refused: 0, later: 0, oldestMs: 0 });
    equal(await other.outbox.round((round) => round.acquireLease('b', 1)), true);
  },
  'finds the due time of a delayed event until it is ready, if it can': async ({ store, outbox, add, sweep }) => {
    if (outbox.findDelayed === undefined) return;
    const find = async (id: string, within: OutboxReadScope = committed): Promise<unknown> =>
      outbox.findDelayed?.('orders', id, within);
    await add({ id: 'ready' }, { id: 'other', subject: 'other', dueAtMs: now });
    await store.transaction(async (tx) => {
      await outbox.add(tx, createEvent({ id: 'delayed', dueAtMs: now }));
      equal(await find('delayed', { tx }), now);
    });
    deepEqual([await find('delayed'), await find('ready'), await find('other')], [now, undefined, undefined]);
    await sweep(now);
    equal(await find('delayed'), undefined);
  },
};

const scheduleCases: Readonly<Record<string, (fixture: ScheduleFixture) => Promise<void>>> = {
  'returns a schedule as it was saved, and replaces the one with the same subject and id': async ({ save, get }) => {
    for (const id of ['[1.0]', '{"$ne": null}', 'NULL', 'it\'s "a\\b" ?', 'ü\u{1F3AB}']) {
      const first = createSchedule({ id, payload: Buffer.from([0, 255, 39, 92]), ttlMs: 9e12 });
      await save(first, { id, subject: 'other' });
      deepEqual(await get(id), first);
      await save({ id, dueAtMs: now + 1 });
      deepEqual(await get(id), createSchedule({ id, dueAtMs: now + 1 }));
      equal((await get(id, 'other'))?.dueAtMs, now);
    }
    equal(await get('unknown'), undefined);
  },
  'saves and deletes with the commit': async ({ store, schedules, save, get, outside }) => {
    const [old, added] = [createSchedule({ id: 'old' }), createSchedule({ id: 'added' })];
    await save(old);
    const change = (end: () => void) =>
      store.transaction(async (tx) => {
        deepEqual(await schedules.lock(tx, [old, added]), [old]);
        await schedules.delete(tx, old);
        await schedules.save(tx, [added]);
        deepEqual([await schedules.get(old, { tx }), await schedules.get(added, { tx })], [undefined, added]);
        deepEqual(await outside(async () => [await get('old'), await get('added')]), [old, undefined]);
        end();
      });
    await rejects(
      change(() => {
        throw new RangeError('rolls back');
      }),
      RangeError,
    );
    await change(() => undefined);
    deepEqual([await get('old'), await get('added')], [undefined, added]);
  },
  'adds an event for each due schedule, the earliest first, and moves its due time': async (fixture) => {
    const { schedules, save, get, fire, read, ids } = fixture;
    const content = { payload: Buffer.from([0, 255]), ttlMs: 5_000 };
    await save(...[3, 1, 4, 2].map((offset) => ({ id: String(offset), dueAtMs: now + offset, ...content })));
    deepEqual([await fire(now), await schedules.findNextDueTime(now + 1)], [0, now + 2]);
    equal(await fire(now + 3, 1), 1);
    const [event] = await read();
    const expected = { subject: 'orders', key: undefined, headerText: `${idPrefix}1@${now + 1}`, refusals: 0 };
    deepEqual(event, { ...expected, ...content, ref: event?.ref });
    deepEqual(await get('1'), createSchedule({ id: '1', dueAtMs: now + 1 + dayMs, ...content }));
    deepEqual([await fire(now + 3), await fire(now + 3)], [2, 0]);
    deepEqual(await ids(), [`1@${now + 1}`, `2@${now + 2}`, `3@${now + 3}`]);
  },
  'defers a schedule without an occurrence, and leaves those without a firing': async ({ save, get, fire, ids }) => {
    await save({ id: 'deferred', dueAtMs: now - 1 }, { id: 'left' });
    equal(await fire(now, 100, () => [{ occurrence: undefined, nextMs: now + 1 }]), 1);
    deepEqual([await ids(), (await get('deferred'))?.dueAtMs], [[], now - 1]);
    deepEqual([await fire(now), await fire(now + 1)], [1, 1]);
    deepEqual((await ids()).sort(), [`deferred@${now - 1}`, `left@${now}`]);
  },
  'fires each schedule once if relays run at the same time': async ({ save, fire, ids }) => {
    const names = ['a', 'b', 'c', 'd'];
    await save(...names.map((id) => ({ id })));
    await Promise.all([fire(now), fire(now), fire(now, 2)]);
    await fire(now);
    deepEqual(
      (await ids()).sort(),
      names.map((id) => `${id}@${now}`),
    );
  },
  'fires past a schedule that an open transaction is changing': async ({
    store,
    schedules,
    outside,
    save,
    fire,
    ids,
  }) => {
    const changed = createSchedule({ id: 'changed', dueAtMs: now - 1 });
    await save(changed, { id: 'due' });
    await store.transaction(async (tx) => {
      await schedules.lock(tx, [changed]);
      await schedules.save(tx, [{ ...changed, dueAtMs: now + 1 }]);
      // A store may limit the time of one call.
      for (let attempt = 0; attempt < 20 && (await outside(ids)).length === 0; attempt += 1)
        await outside(() => fire(now));
    });
    await fire(now);
    deepEqual(await ids(), [`due@${now}`]);
  },
  'keeps schedules apart from delayed events and other services': async ({
    store,
    outbox,
    add,
    save,
    get,
    sweep,
    fire,
  }) => {
    await save({ id: 'same' });
    await add({ id: 'same', dueAtMs: now });
    equal(await store.transaction((tx) => outbox.cancel(tx, 'orders', 'same')), true);
    equal(await sweep(now), 0);
    const other = await openFixture(store);
    equal(await other.outbox.round(async (round) => round.fireSchedules?.(now, 100, async (due) => planDaily(due))), 0);
    deepEqual([await get('same'), await fire(now)], [createSchedule({ id: 'same' }), 1]);
  },
  'lists the schedules of a subject by pages, if it can': async ({ store, schedules, save }) => {
    if (schedules.list === undefined) return;
    const own = ['a_%.(1', 'a_%.(2', 'a_%.(3'];
    await save(...['ab%.(1', 'a_%x(1', 'A_%.(1', 'ba_%.(1', ...own.toReversed()].map((id) => ({ id })));
    await save({ id: 'a_%.(0', subject: 'other' });
    const list = async (afterId: string, within: OutboxReadScope, idPrefix = 'a_%.('): Promise<unknown> =>
      (await schedules.list?.({ subject: 'orders', idPrefix, afterId, limit: 2 }, within))?.map(({ id }) => id);
    deepEqual([await list('', committed), await list('a_%.(2', committed)], [own.slice(0, 2), own.slice(2)]);
    await store.transaction(async (tx) => {
      await schedules.delete(tx, { subject: 'orders', id: 'a_%.(1' });
      await schedules.save(tx, [createSchedule({ id: 'ü \u{1F3AB}/1' })]);
      deepEqual([await list('', { tx }), await list('', { tx }, 'ü \u{1F3AB}')], [own.slice(1), ['ü \u{1F3AB}/1']]);
    });
  },
  'counts a schedule only while it is due': async ({ outbox, save }) => {
    await save({ id: 'a' }, { id: 'b', dueAtMs: now + dayMs });
    deepEqual(await outbox.stats(now - 1), { waiting: 0, refused: 0, later: 0, oldestMs: 0 });
    deepEqual(await outbox.stats(now + 5), { waiting: 1, refused: 0, later: 0, oldestMs: 5 });
  },
};

interface ScheduleFixture extends Fixture {
  readonly schedules: OutboxSchedules;
  /** Saves the schedules in one transaction. */
  readonly save: (...schedules: readonly Partial<OutboxSchedule>[]) => Promise<void>;
  readonly get: (id: string, subject?: string) => Promise<OutboxSchedule | undefined>;
  readonly fire: (atMs: number, limit?: number, plan?: typeof planDaily) => Promise<number | undefined>;
}

function toScheduleFixture(fixture: Fixture, schedules: OutboxSchedules): ScheduleFixture {
  const { store, outbox } = fixture;
  return {
    ...fixture,
    schedules,
    save: (...given) => store.transaction((tx) => schedules.save(tx, given.map(createSchedule))),
    get: (id, subject = 'orders') => schedules.get({ subject, id }, committed),
    fire: (atMs, limit = 100, plan = planDaily) =>
      outbox.round(async (round) => {
        await round.inspect('a', []);
        return round.fireSchedules?.(atMs, limit, async (due) => plan(due));
      }),
  };
}

const dayMs = 86_400_000;
const committed = { signal: new AbortController().signal };

function planDaily(due: readonly OutboxScheduleInfo[]): OutboxFiring[] {
  return due.map(({ id, dueAtMs }) => ({
    occurrence: { id: `${id}@${dueAtMs}`, headerText: `${idPrefix}${id}@${dueAtMs}`, addedAtMs: dueAtMs },
    nextMs: dueAtMs + dayMs,
  }));
}

function createSchedule({ id = '1', ...given }: Partial<OutboxSchedule>): OutboxSchedule {
  const schedule = { id, subject: 'orders', headerText: idPrefix + id, payload: Buffer.from('{}') };
  return { ...schedule, ttlMs: undefined, dueAtMs: now, ...given };
}

interface Fixture {
  readonly store: StanEventStore;
  readonly outbox: OutboxStore;
  /** Adds the events in one transaction. */
  readonly add: (...events: readonly Partial<NewOutboxEvent>[]) => Promise<void>;
  readonly read: (query?: Partial<OutboxQuery>) => Promise<StoredOutboxEvent[]>;
  /** The ids of the events that `read` returns. */
  readonly ids: (query?: Partial<OutboxQuery>) => Promise<string[]>;
  readonly sweep: (atMs: number, limit?: number) => Promise<number>;
  /** Leaves the async context of an open transaction, which some libraries would join. */
  readonly outside: <T>(work: () => Promise<T>) => Promise<T>;
  /** How often the store has called `onCommit`. */
  readonly commits: () => number;
}

async function openFixture(store: StanEventStore): Promise<Fixture> {
  let commits = 0;
  const outbox = store.openOutbox?.(`contract-${randomUUID()}`, () => (commits += 1));
  ok(outbox !== undefined, 'the store has no method openOutbox()');
  await outbox.prepare();
  const context = new AsyncResource('OutboxContract');
  const read: Fixture['read'] = (query) =>
    outbox.round((round) => round.read({ limit: 100, maxBytes: 1e6, exceptRefs: [], exceptSubjects: [], ...query }));
  return {
    store,
    outbox,
    read,
    add: (...events) =>
      store.transaction(async (tx) => {
        for (const event of events) await outbox.add(tx, createEvent(event));
      }),
    ids: async (query) => (await read(query)).map(({ headerText }) => headerText.slice(idPrefix.length)),
    sweep: (atMs, limit = 100) =>
      outbox.round(async (round) => {
        await round.inspect('a', []);
        return round.sweep(atMs, limit);
      }),
    outside: (work) => context.runInAsyncScope(work),
    commits: () => commits,
  };
}

const idPrefix = 'stan-headers/1?id=';

function createEvent({ id = '1', ...given }: Partial<NewOutboxEvent>): NewOutboxEvent {
  const event = { id, subject: 'orders', headerText: idPrefix + id, payload: Buffer.from('{}'), addedAtMs: now };
  return { ...event, key: undefined, ttlMs: undefined, dueAtMs: undefined, ...given };
}
