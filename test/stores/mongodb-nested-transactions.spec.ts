// @module-tag slow
import { MongoClient } from 'mongodb';
import { allowOutsideWrites, StanParked } from 'nestjs-stan';
import { fromMongo, MongoEventStore } from 'nestjs-stan/mongodb';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { latch } from '../support/wait.js';

describeWithMongo('store.transaction() in a handler on MongoDB', () => {
  const mongo = useMongo();

  const open = async () => {
    const client = await MongoClient.connect(`${mongo.server.url}${mongo.database()}`);
    cleanUpAfterTest(() => client.close());
    const payments = await client.db().createCollection('payments');
    const store = new MongoEventStore(fromMongo(client));
    await store.prepare();
    const book = (owner = store) => owner.transaction((session) => payments.insertOne({}, { session }));
    const handle = (handler: () => Promise<void>) =>
      store.transaction((session) => store.watchWrites(session, handler, () => undefined, 'Payments.paid'));
    return { client, store, payments, book, handle };
  };

  it('fails the run before it writes, even if the handler catches the error', async () => {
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

  it('commits in allowOutsideWrites(), with another store, and after the run', async () => {
    const { client, payments, book, handle } = await open();
    const ended = latch();
    let late: Promise<unknown> | undefined;
    await handle(async () => {
      await allowOutsideWrites(() => book());
      await book(new MongoEventStore(fromMongo(client)));
      late = ended.promise.then(() => book());
    });
    ended.open();
    await late;
    expect(await payments.countDocuments()).toBe(3);
  });

  it("is not refused for the package's own writes", async () => {
    const { store, handle } = await open();
    const run = handle(async () => {
      await new StanParked(store, 'orders').skip('ticket', 'a', 1);
      await store.openAdmin().skipVersions({ consumer: 'orders', stream: 'ticket', key: 'b' }, 1);
    });
    await expect(run).resolves.toBeUndefined();
  });
});
