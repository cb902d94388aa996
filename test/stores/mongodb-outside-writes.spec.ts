// @module-tag slow
import { MongoClient } from 'mongodb';
import type { ClientSession, Collection } from 'mongodb';
import { allowOutsideWrites, StanParked } from 'nestjs-stan';
import { fromMongo, MongoEventStore } from 'nestjs-stan/mongodb';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { latch } from '../support/wait.js';

describeWithMongo('a handler on MongoDB', () => {
  const mongo = useMongo();

  const open = async () => {
    const client = await MongoClient.connect(`${mongo.server.url}${mongo.database()}`);
    cleanUpAfterTest(() => client.close());
    const payments = await client.db().createCollection('payments');
    const store = new MongoEventStore(fromMongo(client), { outsideTables: ['logs'] });
    await store.prepare();
    const book = () => store.transaction((session) => payments.insertOne({}, { session }));
    const handle = (handler: (session: ClientSession) => Promise<unknown>) =>
      store.transaction((session) =>
        store.watchWrites(
          session,
          () => handler(session).then(() => undefined),
          () => undefined,
          'Payments.paid',
        ),
      );
    return { client, store, payments, book, handle };
  };

  it('may write in every way with its session, and in none without', async () => {
    const { client, payments, handle } = await open();
    const change = { $inc: { paid: 20 } };
    const writes: ((target: Collection, options: { session?: ClientSession }) => Promise<unknown>)[] = [
      (target, options) => target.insertOne({}, options),
      (target, options) => target.insertMany([{}], options),
      (target, options) => target.updateOne({}, change, options),
      (target, options) => target.updateMany({}, change, options),
      (target, options) => target.replaceOne({}, {}, options),
      (target, options) => target.findOneAndUpdate({}, change, options),
      (target, options) => target.findOneAndReplace({}, {}, options),
      (target, options) => target.findOneAndDelete({}, options),
      (target, options) => target.deleteOne({}, options),
      (target, options) => target.deleteMany({}, options),
      (target, options) => target.bulkWrite([{ insertOne: { document: {} } }], options),
      (target, options) => target.initializeOrderedBulkOp(options).insert({}).execute(),
      (target, options) => target.initializeUnorderedBulkOp().insert({}).execute(options),
      (_target, options) => client.db().command({ insert: 'payments', documents: [{}] }, options),
    ];
    const hasClientBulkWrite = (await client.db().admin().buildInfo())['versionArray'][0] >= 8;
    if (hasClientBulkWrite)
      writes.push(({ namespace }, options) =>
        client.bulkWrite([{ namespace, name: 'insertOne', document: {} }], options),
      );
    const refusal = { code: 'STAN_OUTSIDE_WRITE', table: 'payments' };
    for (const write of writes) await expect(handle(() => write(payments, {}))).rejects.toMatchObject(refusal);
    for (const stage of [{ $out: 'payments' }, { $merge: { into: 'payments' } }])
      await expect(handle(() => payments.aggregate([stage]).toArray())).rejects.toMatchObject(refusal);
    expect(await payments.countDocuments()).toBe(0);
    for (const write of writes) await handle((session) => write(payments, { session }));
    expect(await payments.countDocuments()).toBe(hasClientBulkWrite ? 5 : 4);
  });

  it('may read, build an index and write to outsideTables without its session', async () => {
    const { client, store, payments, handle } = await open();
    const logs = client.db().collection('logs');
    await handle(async () => {
      await payments.aggregate([{ $match: {} }]).toArray();
      await store.transaction((session) => payments.findOne({}, { session }));
      await client.db().collection('reports').createIndex({ day: 1 });
      await logs.insertMany([{}]);
    });
    expect(await logs.countDocuments()).toBe(1);
  });

  it('fails before it writes in a nested transaction, even if it catches the error', async () => {
    const { payments, book, handle } = await open();
    const refusal = { code: 'STAN_OUTSIDE_WRITE', handler: 'Payments.paid' };
    await expect(handle(() => book().then(() => undefined))).rejects.toMatchObject(refusal);
    await expect(
      handle(() =>
        book().then(
          () => undefined,
          () => undefined,
        ),
      ),
    ).rejects.toMatchObject(refusal);
    expect(await payments.countDocuments()).toBe(0);
  });

  it('may write in allowOutsideWrites(), through another client, and after the run', async () => {
    const [{ payments, book, handle }, other] = [await open(), await open()];
    const ended = latch();
    let late: Promise<unknown> | undefined;
    await handle(async () => {
      await allowOutsideWrites(() => book());
      await other.book();
      late = ended.promise.then(() => book());
    });
    ended.open();
    await late;
    expect([await payments.countDocuments(), await other.payments.countDocuments()]).toEqual([2, 1]);
  });

  it("may start the package's own writes", async () => {
    const { store, handle } = await open();
    const run = handle(async () => {
      await new StanParked(store, 'orders').skip('ticket', 'a', 1);
      await store.openAdmin().skipVersions({ consumer: 'orders', stream: 'ticket', key: 'b' }, 1);
    });
    await expect(run).resolves.toBeUndefined();
  });
});
