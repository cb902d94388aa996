import { StanBatch, durableQueue } from 'nestjs-stan';
import type { StanContext, StanEventStore } from 'nestjs-stan';
import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { StanTestHarness } from 'nestjs-stan/testing';
import type { ClientSession } from 'mongodb';
import type pg from 'pg';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { listenerFor, upTo } from '../support/contract.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { moduleOf } from '../support/stan-app.js';
import { eventually, latch } from '../support/wait.js';

interface Database<Tx> {
  readonly store: StanEventStore<Tx>;
  /** Fails for a negative value, after it has written the others. */
  insert(values: number[], tx: Tx): Promise<unknown>;
  commit(tx: Tx): Promise<unknown>;
  read(): Promise<number[]>;
}

describe('StanBatch on Postgres', () => {
  const postgres = usePostgres();
  batchSuite<pg.PoolClient>(async () => {
    const { pool } = postgres;
    const table = `${postgres.schema()}_rows`;
    await pool.query(`CREATE TABLE ${table} (value int CHECK (value >= 0))`);
    return {
      store: new PostgresEventStore(fromPg<pg.PoolClient>(pool), { schema: postgres.schema() }),
      insert: (values, tx) => tx.query(`INSERT INTO ${table} SELECT unnest($1::int[])`, [values]),
      commit: (tx) => tx.query('COMMIT'),
      read: async () => (await pool.query(`SELECT value FROM ${table} ORDER BY value`)).rows.map(({ value }) => value),
    };
  });
});

describeWithMongo('StanBatch on MongoDB', () => {
  const mongo = useMongo();
  batchSuite<ClientSession>(async () => {
    const name = mongo.database();
    const rows = await mongo.client.db(name).createCollection('rows', { validator: { value: { $gte: 0 } } });
    return {
      store: new MongoEventStore(fromMongo(mongo.client, name)),
      insert: (values, session) =>
        rows.insertMany(
          values.map((value) => ({ value })),
          { session },
        ),
      commit: (session) => session.commitTransaction(),
      read: async () => (await rows.find().sort({ value: 1 }).toArray()).map(({ value }) => value),
    };
  });
});

function batchSuite<Tx>(open: () => Promise<Database<Tx>>): void {
  it('rolls back a batch with a bad row, dead-letters that event alone, and writes duplicates once', async () => {
    const database = await open();
    const values = [...upTo(20), -1, ...upTo(40)];
    const sizes: number[] = [];
    const write = (items: number[], tx: Tx) => {
      sizes.push(items.length);
      return database.insert(items, tx);
    };
    const batch = new StanBatch(write, { inbox: { id: (value: number) => String(value) } });
    const all = latch();
    let arrived = 0;
    const handle = async (value: number, context: StanContext) => {
      if ((arrived += 1) === values.length) all.open();
      await all.promise;
      await batch.add(value, context);
    };
    const options = { ...durableQueue('views'), maxDeliveries: 1, deadLetter: { subject: 'dead' } };
    const harness = await StanTestHarness.start({
      module: moduleOf({ controllers: [listenerFor('views', options, handle)] }),
      server: { store: database.store },
    });
    cleanUpAfterTest(() => harness.close());
    for (const value of values) await harness.emit('views', value);

    await eventually(() => harness.facts('acked', 'views').length === values.length, { timeoutMs: 50_000 });
    expect(sizes[0]).toBe(41);
    expect(await database.read()).toEqual(upTo(40));
    expect(harness.facts('failed', 'views').map(({ data }) => data)).toEqual([-1]);
    expect(harness.facts('emitted', 'dead')).toHaveLength(1);
  });

  it('removes the new ids, and only those, if a write commits by itself and then fails', async () => {
    const database = await open();
    const { store } = database;
    await store.prepare();
    const record = (tx: Tx, ids: string[]) => store.recordInboxMany!(tx, 'views', ids, Date.now());
    await store.transaction((tx) => record(tx, ['a']));
    const failing = store.transaction(async (tx) => {
      await record(tx, ['a', 'b', 'c']);
      await database.commit(tx);
      throw new Error('after the commit');
    });
    await expect(failing).rejects.toMatchObject({ code: 'STAN_EARLY_COMMIT' });
    expect((await store.transaction((tx) => record(tx, ['a', 'b', 'c']))).sort()).toEqual(['b', 'c']);
  });
}
