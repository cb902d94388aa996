// @module-tag slow
// What the habits do not vary: mongoose's methods and options. `scripts/test-versions.mjs` runs this on each major version.
import mongoose from 'mongoose';
import { fromMongoose, MongoEventStore } from 'nestjs-stan/mongodb';
import { describe, expect, it, vi } from 'vitest';
import { UnfinishedHandlerError, withRunningHandler } from '../../lib/core/errors/delivery.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { latch } from '../support/wait.js';

const failure = new Error('the handler fails');

const writes = {
  create: (Row, options?: object) => Row.create([{ name: 'a' }], options),
  insertMany: (Row, options?: object) => Row.insertMany([{ name: 'a' }, { name: 'b' }], options),
  bulkWrite: (Row, options?: object) => Row.bulkWrite([{ insertOne: { document: { name: 'a' } } }], options),
  updateOne: (Row, options?: object) =>
    Row.updateOne({ name: 'a' }, { name: 'b' }, { upsert: true, ...options }).exec(),
};

describeWithMongo('a transaction on mongoose', () => {
  const mongo = useMongo();
  const open = async (query = '') => {
    const own = new mongoose.Mongoose({ transactionAsyncLocalStorage: true });
    const connection = await own.createConnection(`${mongo.server.url}${mongo.database()}${query}`).asPromise();
    cleanUpAfterTest(() => connection.close());
    const Row = connection.model('Row', new own.Schema({ name: String }));
    await Row.init();
    return { Row, store: new MongoEventStore(fromMongoose(connection)) };
  };

  describe.each(Object.entries(writes))('with an implicit session in %s()', (_, write) => {
    it('rolls the write back if the work fails, and rejects a later one', async () => {
      const { Row, store } = await open();
      const ended = latch();
      let late: Promise<unknown> | undefined;
      const failing = store.transaction(async () => {
        await write(Row);
        late = ended.promise.then(() => write(Row));
        throw failure;
      });
      await expect(failing).rejects.toBe(failure);
      ended.open();
      await expect(late).rejects.toMatchObject({ name: expect.stringMatching(/^Mongo/) });
      expect(await Row.countDocuments()).toBe(0);
    });

    it.each([
      ['before', false],
      ['after', true],
    ])("rejects the write after the work's own rollback %s a first operation", async (_, hasWritten) => {
      const { Row, store } = await open();
      const outcomes: string[] = [];
      const failing = store.transaction(async (session) => {
        if (hasWritten) await write(Row);
        await session.abortTransaction();
        for (let count = 0; count < 2; count += 1) outcomes.push((await Promise.allSettled([write(Row)]))[0].status);
        throw failure;
      });
      await expect(failing).rejects.toBe(failure);
      expect([outcomes, await Row.countDocuments()]).toEqual([['rejected', 'rejected'], 0]);
    });
  });

  it.for(Object.entries(writes))('rejects a late %s() that is given the session', async ([name, write], { skip }) => {
    const isBroken = name === 'insertMany' && Number.parseInt(mongoose.version, 10) < 9;
    skip(isBroken, 'this mongoose throws outside of the promise, which the table of tested versions says');
    const { Row, store } = await open();
    const ended = latch();
    let late: Promise<unknown> | undefined;
    const failing = store.transaction(async (session) => {
      await write(Row, { session });
      late = ended.promise.then(() => write(Row, { session }));
      throw failure;
    });
    await expect(failing).rejects.toBe(failure);
    ended.open();
    await expect(late).rejects.toMatchObject({ name: expect.stringMatching(/^Mongo/) });
    expect(await Row.countDocuments()).toBe(0);
  });

  it("reads committed documents after the work's own rollback", async () => {
    const { Row, store } = await open();
    const { _id } = await Row.create({ name: 'first' });
    const failing = store.transaction(async (session) => {
      await Row.create({ _id, name: 'second' }).catch(() => session.abortTransaction());
      throw new Error(`taken by ${(await Row.findById(_id))?.name}`);
    });
    await expect(failing).rejects.toThrow('taken by first');
  });

  it('rejects the save() of a handler that has rolled back and was then given up', async () => {
    const { Row, store } = await open();
    await Row.create({ name: 'old' });
    const ended = latch();
    let row;
    const failing = store.transaction(async (session) => {
      row = await Row.findOne().session(session);
      await session.abortTransaction();
      throw withRunningHandler(new UnfinishedHandlerError('paid', 1, 1), ended.promise);
    });
    await expect(failing).rejects.toBeInstanceOf(UnfinishedHandlerError);
    await expect(row.set({ name: 'new' }).save()).rejects.toMatchObject({ name: 'MongoServerError' });
    ended.open();
    expect(await Row.find().lean()).toMatchObject([{ name: 'old' }]);
  });

  it('fails as rolled back, without a rerun, if the work lets the rejection of such a write escape', async () => {
    const { Row, store } = await open();
    let runs = 0;
    const failing = store.transaction(async (session) => {
      runs += 1;
      await writes.create(Row);
      await session.abortTransaction();
      await writes.create(Row);
    });
    await expect(failing).rejects.toMatchObject({ code: 'STAN_TRANSACTION_ROLLED_BACK' });
    expect(runs).toBe(1);
  });

  it("applies the client's timeoutMS to each operation, not to the whole transaction", async ({ skip }) => {
    skip(Number.parseInt(mongoose.version, 10) < 8, 'the driver of this mongoose has no timeoutMS');
    const { Row, store } = await open('?timeoutMS=60000');
    const now = performance.now.bind(performance);
    await store.transaction(async () => {
      // For the driver, the work has taken two minutes.
      const later = vi.spyOn(performance, 'now').mockImplementation(() => now() + 120_000);
      cleanUpAfterTest(() => later.mockRestore());
      await writes.create(Row);
    });
    expect(await Row.countDocuments()).toBe(1);
  });

  it('leaves a document unsaved after a rollback, so that its next save() writes the change', async () => {
    const { Row, store } = await open();
    const row = (await Row.create({ name: 'old' })).set({ name: 'new' });
    const failing = store.transaction((session) => row.save({ session }).then(() => Promise.reject(failure)));
    await expect(failing).rejects.toBe(failure);
    await row.save();
    expect(await Row.find().lean()).toMatchObject([{ name: 'new' }]);
  });
});

it.each([
  ['8.4.0', true],
  ['8.5.0', true],
  ['7.8.0', false],
  ['8.5.1', false],
  ['8.40.0', false],
])('with implicit sessions, mongoose %s causes a warning: %s', (version, warns) => {
  const connection = { getClient() {}, startSession() {}, base: { version, transactionAsyncLocalStorage: {} } };
  expect(fromMongoose(connection as never).getImplicitSessionWarning?.() !== undefined).toBe(warns);
});

it('names the required versions if mongoose rejects the setting for implicit sessions as unknown', () => {
  const get = (option: string) => {
    throw new Error(`"${option}" is not a valid option to set`);
  };
  const connection = { getClient() {}, startSession() {}, base: { version: '8.3.0', get } };
  expect(fromMongoose(connection as never).getImplicitSessionError?.()?.message).toContain('7.8, 8.5.1');
});
