import { deepEqual, equal, rejects } from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { setTimeout as pause } from 'node:timers/promises';
import { digestSeparator } from '../core/store/digest-history.js';
import type { Advance, ParkedEvent, StanEventStore, VersionedEntity } from '../core/store/event-store.js';
import { createCases, inboxContract } from './inbox-contract.js';
import type { CheckStore, EventStoreCase } from './inbox-contract.js';

/**
 * What every event store must do, as cases for any test runner:
 * `for (const { title, run } of eventStoreContract(makeStore)) it(title, run)`.
 * Each case uses its own consumer name, so all of them can share one database.
 * @param make - returns the prepared store under test; called once per case
 * @publicApi
 */
export function eventStoreContract(make: () => StanEventStore | Promise<StanEventStore>): EventStoreCase[] {
  return [...inboxContract(make), ...createCases(cases, make)];
}

const cases: Readonly<Record<string, CheckStore>> = {
  'tells whether a consumer has records, if it has hasRecords()': async (store, consumer) => {
    await store.transaction((tx) => store.recordInbox(tx, `${consumer}-0`, 'e1', Date.now()));
    await advanceAll(store, `${consumer}-1`, [0]);
    const { stream } = createEntity(consumer, 0);
    const has = async (suffix: string, name?: string) => store.hasRecords?.(consumer + suffix, name);
    const missing = [has(''), has('-1'), has('', stream), has('-0', stream), has('-1', stream.slice(0, -1))];
    equal((await Promise.all(missing)).includes(true), false);
    equal((await Promise.all([has('-0'), has('-1', stream)])).includes(false), false);
  },
  'lets versions advance one by one, and reports what is stale and what is early': async (store, consumer) => {
    deepEqual(await advanceAll(store, consumer, [1, 0, 0, 2, 1, 3, 1]), [
      ...(['early', 'next', 'stale', 'early', 'next', 'early', 'stale'] as const),
    ]);
  },
  'returns the digest of the last version, if it has readDigest()': async (store, consumer) => {
    if (store.readDigest === undefined) return;
    const rules = [{ key: 'a' }, { key: 'b', mode: 'latest' }, { key: 'c', unknownKey: 'any' }] as const;
    for (const rule of rules) {
      const first = rule.key === 'a' ? 0 : 7;
      const read = () =>
        store.transaction(async (tx) => store.readDigest?.(tx, { ...createEntity(consumer, first), ...rule }));
      equal(await read(), undefined);
      for (const version of [first, first + 1]) {
        await advanceAll(store, consumer, [version], { ...rule, digest: `${version}:applied` });
        await advanceAll(store, consumer, [version], { ...rule, digest: `${version}:stale` });
        equal((await read())?.split(digestSeparator)[0], `${version}:applied`);
      }
    }
  },
  'reports the event that is already parked with a version, if it has readDigest()': async (store, consumer) => {
    if (store.readDigest === undefined) return;
    const existing: string[] = [];
    for (const subject of ['first', 'second']) {
      const parked = { ...createParked(consumer, 2), subject };
      await store.transaction((tx) => store.park(tx, parked, 0, (event) => existing.push(event.subject)));
    }
    deepEqual(existing, ['first']);
  },
  'starts with the first version of the stream': async (store, consumer) => {
    deepEqual(await advanceAll(store, consumer, [6, 5, 6], { first: 5 }), ['early', 'next', 'next']);
  },
  'starts an unknown key at any version if asked to': async (store, consumer) => {
    deepEqual(await advanceAll(store, consumer, [7, 9, 8, 6], { unknownKey: 'any' }), [
      ...(['next', 'early', 'next', 'stale'] as const),
    ]);
  },
  'lets the latest version through, never an older one, in the mode "latest"': async (store, consumer) => {
    deepEqual(await advanceAll(store, consumer, [3, 1, 3, 8, 7], { mode: 'latest' }), [
      ...(['next', 'stale', 'stale', 'next', 'stale'] as const),
    ]);
  },
  'keeps the versions of consumers, streams and keys apart': async (store, consumer) => {
    await advanceAll(store, consumer, [0, 1]);
    for (const other of [{ key: 'other' }, { stream: 'other' }, { consumer: `${consumer}-other` }])
      deepEqual(await advanceAll(store, consumer, [1, 0], other), ['early', 'next']);
  },
  'keeps keys apart that differ only in case': async (store, consumer) => {
    const advice = 'two different keys count as one, so an event would be skipped: give the column a binary collation';
    for (const key of ['aB3x', 'Ab3X']) {
      deepEqual(await advanceAll(store, consumer, [0], { key }), ['next'], advice);
      await park(store, { ...createParked(consumer, 2), key });
    }
    equal((await store.listParked(consumer, { limit: 10 })).length, 2, advice);
  },
  'gives one version to exactly one of four transactions at once': async (store, consumer) => {
    await advanceAll(store, consumer, [0]);
    const four = [1, 2, 3, 4].map(() => advanceAll(store, consumer, [1]));
    deepEqual((await Promise.all(four)).flat().sort(), ['next', 'stale', 'stale', 'stale']);
    const firsts = [1, 2, 3, 4].map(() => advanceAll(store, consumer, [0], { key: 'new' }));
    deepEqual((await Promise.all(firsts)).flat().sort(), ['next', 'stale', 'stale', 'stale']);
  },
  'rolls back an advance when the transaction fails': async (store, consumer) => {
    const entity = createEntity(consumer, 0);
    await rejects(
      store.transaction(async (tx) => {
        await store.advance(tx, entity);
        throw new Error('the handler fails');
      }),
    );
    deepEqual(await advanceAll(store, consumer, [0]), ['next']);
  },
  'parks an early event and returns it unchanged, once': async (store, consumer) => {
    const event = createParked(consumer, 2);
    equal(await park(store, event), true);
    equal(await park(store, event), true);
    deepEqual(await store.listParked(consumer, { limit: 10 }), [event]);
    deepEqual(await take(store, event), event);
    equal(await take(store, event), undefined);
  },
  'does not park an event that is no longer early': async (store, consumer) => {
    await advanceAll(store, consumer, [0]);
    equal(await park(store, createParked(consumer, 1)), false);
    equal(await park(store, createParked(consumer, 0)), false);
    deepEqual(await store.listParked(consumer, { limit: 10 }), []);
  },
  'never parks an event whose predecessor is applied concurrently': async (store, consumer) => {
    // Either the park wins and advance() reports it, or the advance wins and nothing is parked.
    const [isParked, [advance]] = await Promise.all([
      park(store, createParked(consumer, 1)),
      advanceAll(store, consumer, [0]),
    ]);
    equal(isParked, advance === 'nextAndParked');
  },
  'reports parked successors from an advance': async (store, consumer) => {
    await park(store, createParked(consumer, 1));
    deepEqual(await advanceAll(store, consumer, [0, 1, 2]), ['nextAndParked', 'next', 'next']);
  },
  'restores a parked event when the transaction fails': async (store, consumer) => {
    const event = createParked(consumer, 1);
    await park(store, event);
    await rejects(
      store.transaction(async (tx) => {
        await store.takeParked(tx, event);
        throw new Error('the handler fails');
      }),
    );
    deepEqual(await store.listParked(consumer, { limit: 10 }), [event]);
  },
  'lists a parked event as due once its predecessor is applied and its backoff has elapsed': async (
    store,
    consumer,
  ) => {
    await park(store, createParked(consumer, 1));
    await park(store, createParked(consumer, 2));
    const due = async (now: number) =>
      (await store.dueParked([consumer, 'somebody-else'], now, 10)).map(({ version }) => version);
    deepEqual(await due(Date.now()), []);
    await advanceAll(store, consumer, [0]);
    deepEqual(await due(Date.now()), [1]);
    const failure = { notBeforeMs: Date.now() + 60_000, lastError: 'Error: no' };
    await store.transaction((tx) => store.failParked(tx, createParked(consumer, 1), failure));
    deepEqual(await due(Date.now()), []);
    deepEqual(await due(failure.notBeforeMs), [1]);
    const [kept] = await store.listParked(consumer, { stream: 'ticket', key: 'k', limit: 1 });
    deepEqual([kept?.attempts, kept?.lastError], [1, 'Error: no']);
    equal(await store.transaction((tx) => store.retryParked(tx, createEntity(consumer, 0))), 2);
    deepEqual(await due(Date.now()), [1]);
  },
  'reports a gap with the version that is missing': async (store, consumer) => {
    await advanceAll(store, consumer, [0, 1]);
    await park(store, { ...createParked(consumer, 4), parkedAtMs: 1_000 });
    await park(store, { ...createParked(consumer, 5), parkedAtMs: 2_000 });
    const gap = { consumer, stream: 'ticket', key: 'k', expected: 2, parked: 2, sinceMs: 1_000 };
    deepEqual(await store.gaps([consumer], 1_500), [gap]);
    deepEqual(await store.gaps([consumer], 500), []);
    await advanceAll(store, consumer, [2, 3]);
    deepEqual(await store.gaps([consumer], 1_500), []);
  },
  'counts parked events by stream, with the age of the first one': async (store, consumer) => {
    await park(store, { ...createParked(consumer, 4), parkedAtMs: 2_000 });
    await park(store, { ...createParked(consumer, 5), parkedAtMs: 1_000 });
    await park(store, { ...createParked(consumer, 4), stream: 'order', parkedAtMs: 3_000 });
    deepEqual(await store.parkedByStream([consumer]), [
      { stream: 'order', parked: 1, sinceMs: 3_000 },
      { stream: 'ticket', parked: 2, sinceMs: 1_000 },
    ]);
    deepEqual(await store.parkedByStream([`${consumer}-other`]), []);
  },
  'skips versions, deleting the events parked up to there and making the next one due': async (store, consumer) => {
    for (const version of [2, 3]) await park(store, createParked(consumer, version));
    await store.transaction((tx) => store.skip(tx, createEntity(consumer, 2)));
    deepEqual(
      (await store.dueParked([consumer], Date.now(), 10)).map(({ version }) => version),
      [3],
    );
    await store.transaction((tx) => store.skip(tx, createEntity(consumer, 1)));
    deepEqual(await advanceAll(store, consumer, [2, 3]), ['stale', 'next']);
  },
  'lets no event wait for the open transaction of its predecessor: it is early, and parked later': async (
    store,
    consumer,
  ) => {
    for (const version of [0, 1]) {
      const [event, next] = [createEntity(consumer, version), createParked(consumer, version + 1)];
      // Leaves the async context of the open transaction, which some libraries would join.
      const apart = AsyncResource.bind(async (tryNext: () => Promise<void>) => tryNext());
      await store.transaction(async (tx) => {
        await store.advance(tx, event);
        if (!(await hasParallelTransactions(store, apart))) return;
        await apart(async () => {
          deepEqual(await advanceAll(store, consumer, [version + 1]), ['early']);
          equal(await park(store, next), false);
        });
      });
      deepEqual(await store.listParked(consumer, { limit: 1 }), []);
    }
  },
  'preserves special characters in names, and the largest versions': async (store, consumer) => {
    for (const key of ['["a",1]', '{"$ne":null}', '$a.b', "it's", '%s', 'ü\u{1F3AB}', ' ']) {
      const event = { ...createParked(consumer, Number.MAX_SAFE_INTEGER), stream: key, key };
      await park(store, event);
      deepEqual(await store.listParked(consumer, { stream: key, key, limit: 2 }), [event]);
      deepEqual(await take(store, event), event);
      const entity = { stream: key, key, unknownKey: 'any' } as const;
      equal(await store.transaction((tx) => store.recordInbox(tx, consumer, key, Date.now())), true);
      await store.transaction((tx) => store.skip(tx, { ...event, version: Number.MAX_SAFE_INTEGER - 1 }));
      const last = [Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER - 1];
      deepEqual(await advanceAll(store, consumer, last, entity), ['next', 'stale']);
    }
  },
};

/** False for a store that serializes its transactions, where lock waits cannot occur. */
async function hasParallelTransactions(
  store: StanEventStore,
  apart: (work: () => Promise<void>) => Promise<void>,
): Promise<boolean> {
  const begun = apart(() => store.transaction(async () => undefined)).then(() => true);
  return Promise.race([begun, pause(beginTimeoutMs, false, { ref: false })]);
}

const beginTimeoutMs = 2_000;

function createEntity(consumer: string, version: number, over: Partial<VersionedEntity> = {}): VersionedEntity {
  const rules = { first: 0, mode: 'every', unknownKey: 'first' } as const;
  return { consumer, stream: 'ticket', key: 'k', version, ...rules, ...over };
}

async function advanceAll(
  store: StanEventStore,
  consumer: string,
  versions: readonly number[],
  over: Partial<VersionedEntity> = {},
): Promise<Advance[]> {
  const outcomes: Advance[] = [];
  for (const version of versions) {
    const entity = createEntity(consumer, version, over);
    outcomes.push(await store.transaction((tx) => store.advance(tx, entity)));
  }
  return outcomes;
}

function createParked(consumer: string, version: number): ParkedEvent {
  return {
    consumer,
    stream: 'ticket',
    key: 'k',
    version,
    handler: 'Tickets.updated',
    subject: 'ticket:updated',
    sequence: version + 10,
    timestampNs: 1_764_115_200_123_456_800,
    headerText: 'stan-headers/1?id=1',
    // Not valid UTF-8, to check that bytes survive unchanged.
    payload: Buffer.from([0, 255, 39, 92, 10, 128]),
    parkedAtMs: 1_764_115_200_000,
    attempts: 0,
    notBeforeMs: 0,
    lastError: undefined,
  };
}

function park(store: StanEventStore, event: ParkedEvent): Promise<boolean> {
  return store.transaction((tx) => store.park(tx, event, 0));
}

function take(store: StanEventStore, event: ParkedEvent): Promise<ParkedEvent | undefined> {
  return store.transaction((tx) => store.takeParked(tx, event));
}
