// @module-tag slow
import { MikroORM } from '@mikro-orm/postgresql';
import { Test } from '@nestjs/testing';
import { ClientStan, StanError, StanModule, StanOutbox } from 'nestjs-stan';
import type { StanEventStore } from 'nestjs-stan';
import { fromMikroOrm, fromTransactionHost, fromTypeOrm, PostgresEventStore } from 'nestjs-stan/postgres';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { inTransaction } from '../../lib/core/exactly-once/gated-handler.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { upTo } from '../support/contract.js';
import { listMongoDatabases, listPostgresDatabases } from '../support/habits/databases.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { createLibraries } from '../support/postgres/adapters.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { latch, nextTurn } from '../support/wait.js';

const libraries = createLibraries(cleanUpAfterTest);
const [valid, invalid] = ['order.changed', 'not a subject'];
const invalidSubject = { code: 'STAN_INVALID_SUBJECT' };

/** With a mock for the client there is no relay, so the events stay in the store. */
async function createApp(store: StanEventStore) {
  const imports = [StanModule.forRoot({ service: 'orders', store, outbox: true })];
  const app = await Test.createTestingModule({ imports }).overrideProvider(ClientStan).useValue({}).compile();
  cleanUpAfterTest(() => app.close());
  return app;
}

async function openOutbox(store: StanEventStore): Promise<StanOutbox> {
  const app = await createApp(store);
  return (await app.init()).get(StanOutbox);
}

/** `injected` is what the app passes in place of the transaction. */
function declareTests(setups: Record<string, () => Promise<{ store: StanEventStore; injected?: unknown }>>): void {
  it.each(Object.entries(setups))('commits all unawaited events or none with %s', async (_, open) => {
    const { store, injected } = await open();
    const outbox = await openOutbox(store);
    const addAtOnce = (tx, subjects: string[]) => Promise.all(subjects.map((subject) => outbox.add(tx, subject, {})));
    const addInLoop = async (tx, subjects: string[]) => {
      for (const subject of subjects) {
        await outbox.add(tx, subject, {});
        // Stands for the app's own layers around the call.
        await new Promise((resolve) => process.nextTick(resolve));
      }
    };
    for (const [index, add] of [addAtOnce, addInLoop].entries()) {
      const run = (subjects: string[]) =>
        store.transaction(async (tx) => void add(injected ?? tx, subjects).catch(() => undefined));
      await run([valid, valid, valid]);
      await expect(run([valid, valid, invalid])).rejects.toMatchObject(invalidSubject);
      expect(await outbox.stats()).toMatchObject({ waiting: 3 * (index + 1) });
    }
  });
}

describe('a transaction in memory', () => {
  declareTests({ MemoryEventStore: async () => ({ store: new MemoryEventStore() }) });

  it.each([0, 50])('commits if its work has caught the error of a call with %i calls behind it', async (count) => {
    const store = new MemoryEventStore();
    const outbox = await openOutbox(store);
    await store.transaction(async (tx) => {
      const subjects = [valid, invalid, ...upTo(count).map(() => valid)];
      await Promise.all(subjects.map((subject) => outbox.add(tx, subject, {}))).catch(() => undefined);
    });
    expect(await outbox.stats()).toMatchObject({ waiting: 1 });
  });

  describe.each([
    ['add()', (outbox, tx) => outbox.add(tx, valid, { total: NaN })],
    ['addMany()', (outbox, tx) => outbox.addMany(tx, {})],
    ['cancel()', (outbox, tx) => outbox.cancel(tx, invalid, 'a')],
  ])('with an invalid %s', (_, call) => {
    async function countCommitted(use: (result: Promise<unknown>) => unknown) {
      const store = new MemoryEventStore();
      const outbox = await openOutbox(store);
      const work = async (tx) => {
        await outbox.add(tx, valid, {});
        await use(call(outbox, tx));
      };
      const error = await store.transaction(work).catch((thrown: unknown) => thrown);
      return { error, count: (await outbox.stats()).waiting };
    }

    it.each([
      ['returns at once', () => undefined],
      ['continues until after the failure', () => nextTurn()],
    ])('rolls back if its work ignores the call and %s', async (_name, use) => {
      expect(await countCommitted(use)).toEqual({ error: expect.any(StanError), count: 0 });
    });

    it.each([
      ['at once', (result) => result.catch(() => undefined)],
      [
        'after the failure',
        (result) =>
          nextTurn()
            .then(() => result)
            .catch(() => undefined),
      ],
    ])('commits if its work catches the error %s', async (_name, use) => {
      expect(await countCommitted(use)).toEqual({ error: undefined, count: 1 });
    });
  });

  it('rolls back if an ignored call has failed behind one whose error is caught', async () => {
    const store = new MemoryEventStore();
    const outbox = await openOutbox(store);
    const work = async (tx) => {
      const [first] = [invalid, valid].map((subject) => outbox.add(tx, subject, {}));
      await first.catch(() => undefined);
    };
    await expect(store.transaction(work)).rejects.toMatchObject(invalidSubject);
  });

  it("reports an unawaited call's error as that of the handler, not of the store", async () => {
    const store = new MemoryEventStore();
    const outbox = await openOutbox(store);
    const handler = async (tx) =>
      void Promise.allSettled([valid, invalid].map((subject) => outbox.add(tx, subject, {})));
    const handling = inTransaction(store, 'handle', (tx, run) => run(() => handler(tx)));
    await expect(handling).rejects.toMatchObject(invalidSubject);
  });
});

describe('a transaction on Postgres', () => {
  const postgres = usePostgres();
  const createStore = (sql) => new PostgresEventStore(sql, { schema: postgres.schema() });
  const openHost = async () => {
    const dataSource = await libraries.createDataSource(postgres.url);
    const host = await libraries.createHost(dataSource);
    const store = createStore(fromTransactionHost(host, fromTypeOrm(dataSource).query));
    return { store, injected: libraries.injectedTransactions.get(host) };
  };

  declareTests({
    ...listPostgresDatabases(postgres),
    '@InjectTransaction()': openHost,
    "MikroORM's injected EntityManager": async () => {
      const orm = await MikroORM.init({ clientUrl: postgres.url, discovery: { warnWhenNoEntities: false } });
      cleanUpAfterTest(() => orm.close());
      return { store: createStore(fromMikroOrm(orm)), injected: orm.em };
    },
    'a custom adapter': async () => {
      const dataSource = await libraries.createDataSource(postgres.url);
      const query = (tx, text, values) => tx.query(text, values);
      return { store: createStore({ transaction: (work) => dataSource.transaction(work), query }) };
    },
  });

  it('does not fail with a concurrent transaction that uses the same @InjectTransaction()', async () => {
    const { store, injected } = await openHost();
    const outbox = await openOutbox(store);
    const [begun, called] = [latch(), latch()];
    const failing = store.transaction(async () => {
      await begun.promise;
      called.open();
      await Promise.all([valid, invalid].map((subject) => outbox.add(injected, subject, {})));
    });
    const succeeding = store.transaction(async () => {
      begun.open();
      await called.promise;
      await outbox.add(injected, valid, {});
    });
    await Promise.all([expect(failing).rejects.toMatchObject(invalidSubject), succeeding]);
    expect(await outbox.stats()).toMatchObject({ waiting: 1 });
  });
});

describeWithMongo('a transaction on MongoDB', () => {
  const databases = listMongoDatabases(useMongo());
  declareTests(databases);

  it("commits an event that is added before the app's start", async () => {
    const { store } = await Object.values(databases)[0]();
    const outbox = (await createApp(store)).get(StanOutbox);
    await store.transaction((tx) => outbox.add(tx, valid, {}));
    expect(await outbox.stats()).toMatchObject({ waiting: 1 });
  });
});
