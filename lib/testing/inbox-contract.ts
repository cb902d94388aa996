import { deepEqual, equal, rejects } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { recordInboxIds } from '../core/batches/record-inbox-ids.js';
import type { StanEventStore } from '../core/store/event-store.js';
import { isDoneWithin } from '../core/util/clock.js';

/**
 * The part of `eventStoreContract()` that covers transactions and the inbox, for a `StanInboxStore`.
 * @param make - returns the prepared store under test; called once per case
 * @publicApi
 */
export function inboxContract(make: () => StanEventStore | Promise<StanEventStore>): EventStoreCase[] {
  return createCases(cases, make);
}

/**
 * One test case of a store contract.
 * @publicApi
 */
export interface EventStoreCase {
  /** The title of the test. */
  readonly title: string;
  /** Rejects with an assertion error if the store fails the case. */
  readonly run: () => Promise<void>;
}

export type CheckStore = (store: StanEventStore, consumer: string) => Promise<void>;

export function createCases(
  checks: Readonly<Record<string, CheckStore>>,
  make: () => StanEventStore | Promise<StanEventStore>,
): EventStoreCase[] {
  return Object.entries(checks).map(([title, check]) => ({
    title,
    run: async () => check(await make(), `contract-${randomUUID()}`),
  }));
}

const lateStatementMs = 1_000;

const cases: Readonly<Record<string, CheckStore>> = {
  'records an event id once per consumer': async (store, consumer) => {
    const record = (name: string) => store.transaction((tx) => store.recordInbox(tx, name, 'e1', Date.now()));
    equal(await record(consumer), true);
    equal(await record(consumer), false);
    equal(await record(`${consumer}-other`), true);
  },
  'keeps event ids apart that differ only in case or in accents': async (store, consumer) => {
    const ids = ['aB3e', 'Ab3E', 'aB3é'];
    const advice = 'two different ids count as one, so an event would be skipped: give the column a binary collation';
    for (const id of ids)
      equal(await store.transaction((tx) => store.recordInbox(tx, consumer, id, Date.now())), true, advice);
    deepEqual(await recordMany(store, `${consumer}-other`, ids), ids.toSorted(), advice);
  },
  'does not commit a statement that is sent after the rollback': async (store, consumer) => {
    const { promise: rolledBack, resolve: onRolledBack }: PromiseWithResolvers<void> = Promise.withResolvers();
    const branches: Promise<unknown>[] = [];
    await rejects(
      store.transaction(async (tx) => {
        await store.recordInbox(tx, consumer, 'e1', Date.now());
        branches.push(rolledBack.then(() => store.recordInbox(tx, consumer, 'late', Date.now())));
        throw new Error('another branch of the handler fails');
      }),
    );
    onRolledBack();
    // The store may reject the statement, drop it, or never run it.
    await isDoneWithin(lateStatementMs, Promise.allSettled(branches));
    equal(
      await store.transaction((tx) => store.recordInbox(tx, consumer, 'late', Date.now())),
      true,
      'a statement was committed after the rollback, so a retry would repeat it: reject the use of `tx` once its work has failed',
    );
  },
  'gives one event id to exactly one of four transactions at once': async (store, consumer) => {
    const four = [1, 2, 3, 4].map(() => store.transaction((tx) => store.recordInbox(tx, consumer, 'e1', Date.now())));
    deepEqual((await Promise.all(four)).sort(), [false, false, false, true]);
  },
  'rolls back an event id when the transaction fails': async (store, consumer) => {
    const failure = new Error('the handler fails');
    await rejects(
      store.transaction(async (tx) => {
        await store.recordInbox(tx, consumer, 'e1', Date.now());
        throw failure;
      }),
      (error) => error === failure,
    );
    equal(await store.transaction((tx) => store.recordInbox(tx, consumer, 'e1', Date.now())), true);
  },
  'records many event ids at once, and returns the new ones': async (store, consumer) => {
    const unusual = ['"', '\\', '$1', ':v1', '?', 'NULL', '{a,b}', "it's", 'ü\u{1F3AB}'].sort();
    equal(await store.transaction((tx) => store.recordInbox(tx, consumer, 'e2', Date.now())), true);
    deepEqual(await recordMany(store, consumer, ['e1', 'e2', 'e3']), ['e1', 'e3']);
    deepEqual(await recordMany(store, consumer, ['e1', 'e3']), []);
    deepEqual(await recordMany(store, `${consumer}-other`, ['e1']), ['e1']);
    deepEqual(await recordMany(store, consumer, unusual), unusual);
    for (const id of unusual)
      equal(await store.transaction((tx) => store.recordInbox(tx, consumer, id, Date.now())), false);
  },
  'gives each event id to exactly one of four overlapping batches': async (store, consumer) => {
    const ids = Array.from({ length: 50 }, (_, index) => `e${index}`).sort();
    const four = [0, 10, 20, 30].map((from) => recordMany(store, consumer, ids.slice(from, from + 20)));
    deepEqual((await Promise.all(four)).flat().sort(), ids);
  },
  'rolls back the event ids of a batch whose transaction fails': async (store, consumer) => {
    await rejects(
      store.transaction(async (tx) => {
        await recordInboxIds(store, tx, consumer, ['e1', 'e2']);
        throw new Error('the write fails');
      }),
      /the write fails/,
    );
    deepEqual(await recordMany(store, consumer, ['e1', 'e2']), ['e1', 'e2']);
  },
  'prunes event ids older than the given time': async (store, consumer) => {
    await store.transaction((tx) => store.recordInbox(tx, consumer, 'old', 1_000));
    await store.prune(2_000);
    equal(await store.transaction((tx) => store.recordInbox(tx, consumer, 'old', Date.now())), true);
  },
};

async function recordMany(store: StanEventStore, consumer: string, ids: readonly string[]): Promise<string[]> {
  return (await store.transaction((tx) => recordInboxIds(store, tx, consumer, ids))).sort();
}
