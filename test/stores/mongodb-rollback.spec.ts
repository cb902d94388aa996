// @module-tag slow
// `scripts/test-versions.mjs` runs this on the oldest and the newest driver.
import { MongoClient } from 'mongodb';
import type { ClientSession, Collection } from 'mongodb';
import { fromMongo, MongoEventStore } from 'nestjs-stan/mongodb';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';

const failure = new Error('the handler fails');
const change = { $set: { guest: 'second' } };

const writes: Record<string, (seats: Collection, session: ClientSession) => Promise<unknown>> = {
  insertOne: (seats, session) => seats.insertOne({}, { session }),
  insertMany: (seats, session) => seats.insertMany([{}, {}], { session, ordered: false }),
  updateOne: (seats, session) => seats.updateOne({}, change, { session }),
  updateMany: (seats, session) => seats.updateMany({}, change, { session }),
  findOneAndUpdate: (seats, session) => seats.findOneAndUpdate({}, change, { session }),
  deleteMany: (seats, session) => seats.deleteMany({}, { session }),
  unacknowledged: (seats, session) => seats.insertOne({}, { session, writeConcern: { w: 0 } }),
  restart: (seats, session) => session.withTransaction(() => seats.insertOne({}, { session })),
};

describeWithMongo("after the work's own rollback on MongoDB", () => {
  const mongo = useMongo();

  describe.each(['', '?readConcernLevel=local&retryWrites=false'])('with the client options "%s"', (query) => {
    const open = async () => {
      const client = await MongoClient.connect(`${mongo.server.url}${mongo.database()}${query}`);
      cleanUpAfterTest(() => client.close());
      const seats = client.db().collection('seats');
      await seats.insertMany([{ guest: 'first' }, { guest: 'first' }]);
      const store = new MongoEventStore(fromMongo(client));
      const afterRollback = (work: (session: ClientSession) => Promise<unknown>) =>
        store.transaction(async (session) => {
          await seats.insertOne({ guest: 'rolled back' }, { session });
          await session.abortTransaction();
          await work(session);
          throw failure;
        });
      return { seats, afterRollback, stored: await seats.find().toArray() };
    };

    it('reads return the committed documents, also after a second rollback', async () => {
      const { seats, afterRollback, stored } = await open();
      const failing = afterRollback(async (session) => {
        expect(await seats.find({}, { session, batchSize: 1 }).toArray()).toEqual(stored);
        await session.abortTransaction();
        expect(await seats.countDocuments({}, { session })).toBe(2);
        expect(await seats.distinct('guest', {}, { session })).toEqual(['first']);
      });
      await expect(failing).rejects.toBe(failure);
    });

    it.each(Object.entries(writes))('%s rejects before and after a read, and changes nothing', async (_, write) => {
      const { seats, afterRollback, stored } = await open();
      const failing = afterRollback(async (session) => {
        await expect(write(seats, session)).rejects.toThrow();
        await seats.findOne({}, { session });
        await expect(write(seats, session)).rejects.toThrow();
      });
      await expect(failing).rejects.toBe(failure);
      expect(await seats.find().toArray()).toEqual(stored);
    });
  });
});
