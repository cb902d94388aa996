import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { Module } from '@nestjs/common';
import { getModelToken } from '@nestjs/mongoose';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { StanModule } from 'nestjs-stan';
import { fromMongo, MongoEventStore } from 'nestjs-stan/mongodb';
import { StanTestHarness } from 'nestjs-stan/testing';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { describeWithMongo, useMongo } from '../../support/mongodb/use-mongodb.js';
import { applyChecklist, createProblemLog } from '../../unit/docs/examples.js';
import { root, writePageFiles } from './page-files.js';

const page = await readFile(join(root, 'docs/consistency/mongodb.md'), 'utf8');
const folder = await writePageFiles('mongodb-page', applyChecklist(page));

// Its test uses the globals of Jest.
const servicePage = (await readFile(join(root, 'docs/recipes/mongoose-service.md'), 'utf8')).replace(
  '// orders.spec.ts\n',
  "$&import { afterEach, beforeEach, expect, it } from 'vitest';\n",
);
const serviceFolder = await writePageFiles('mongoose-service', applyChecklist(servicePage));

describeWithMongo('the pages on MongoDB', () => {
  const mongo = useMongo();

  describe('the test in mongoose-service.md', async () => {
    beforeAll(() => {
      vi.stubEnv('MONGO_URI', undefined);
      vi.stubEnv('TEST_MONGO_URI', `${mongo.server.url}${mongo.database()}`);
    });
    afterAll(() => void vi.unstubAllEnvs());
    await import(join(serviceFolder, 'orders.spec.ts'));
  });

  it('the module in mongodb.md rolls back the write of an injected model, and applies a duplicate once', async () => {
    vi.stubEnv('MONGO_URI', `${mongo.server.url}${mongo.database()}`);
    cleanUpAfterTest(() => void vi.unstubAllEnvs());
    const { AppModule } = await import(join(folder, 'app.module.ts'));
    const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 30_000 });
    cleanUpAfterTest(() => harness.close());
    const orders = harness.get(getModelToken('Order'));
    const { id } = await orders.create({ paid: 0 });
    const updateOne = orders.updateOne.bind(orders);
    vi.spyOn(orders, 'updateOne').mockImplementationOnce(async (...args) => {
      await updateOne(...args);
      throw new Error('failed after the write');
    });

    await harness.emit('payment:received', { orderId: id, amount: 20 }, { id: 'payment-1' });
    await harness.failed('payment:received');
    // The checklist's timeoutMs lengthens the ack wait.
    await harness.advance('2m');
    await harness.acked('payment:received');
    await harness.emit('payment:received', { orderId: id, amount: 20 }, { id: 'payment-1' });
    await harness.acked('payment:received', (_, { sequence }) => sequence === 2);

    expect((await orders.findById(id)).paid).toBe(20);
  });

  describe.for([
    ['mongodb.md', folder],
    ['mongoose-service.md', serviceFolder],
  ])('the module in %s', ([, files]) => {
    it("starts without a warning, with the checklist's values", async () => {
      vi.stubEnv('MONGO_URI', `${mongo.server.url}${mongo.database()}`);
      cleanUpAfterTest(() => void vi.unstubAllEnvs());
      const { AppModule } = await import(join(files, 'app.module.ts'));
      const { problems, logger } = createProblemLog();
      const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 30_000, logger });
      cleanUpAfterTest(() => harness.close());
      const { id } = await harness.get(getModelToken('Order')).create({ price: 100, paid: 0 });
      await harness.emit('payment:received', { orderId: id, amount: 20 }, { id });
      await harness.handled('payment:received');
      expect(problems).toEqual([]);
    });

    it.for([['10'], [null], [undefined], [4.1]])(
      'dead-letters a payment of %j, and books the corrected event',
      async ([amount]) => {
        vi.stubEnv('MONGO_URI', `${mongo.server.url}${mongo.database()}`);
        cleanUpAfterTest(() => void vi.unstubAllEnvs());
        const { AppModule } = await import(join(files, 'app.module.ts'));
        const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 30_000 });
        cleanUpAfterTest(() => harness.close());
        const orders = harness.get(getModelToken('Order'));
        const { id } = await orders.create({ price: 100, paid: 5 });
        for (const [index, value] of [amount, 20].entries()) {
          await harness.emit('payment:received', { orderId: id, amount: value }, { id });
          await harness.acked('payment:received', undefined, { times: index + 1 });
        }

        expect((await orders.findById(id)).paid).toBe(25);
        expect(harness.facts('emitted', 'orders:dead')).toHaveLength(1);
      },
    );
  });

  it.for([
    [{ version: 4, __v: 0 }, [5]],
    [{ __v: 4 }, [5]],
    [{}, []],
  ])(
    "after importing %j before the first start, a handler's own queue group runs the versions %j",
    async ([ticket, expected]) => {
      const name = mongo.database();
      const tickets = mongo.client.db(name).collection('tickets');
      const { insertedId } = await tickets.insertOne({ ...ticket });
      const statement = /```js\n(.*?)```/s.exec(page)[1].replace("'orders'", "'copies'");
      const pipeline = runInNewContext(statement, { db: { tickets: { aggregate: JSON.stringify } } });
      await tickets.aggregate(JSON.parse(pipeline)).toArray();

      const handled = [];
      const version = { stream: 'ticket', key: ({ id }) => id, version: (event) => event.version, waitMs: 0 };
      const listener = listenerFor(
        'ticket:updated',
        { version, queueGroup: 'copies' },
        (event) => void handled.push(event.version),
      );
      const store = new MongoEventStore(fromMongo(mongo.client, name));
      const imports = [StanModule.forRoot({ service: 'orders', store })];
      @Module({ imports, controllers: [listener] })
      class AppModule {}
      const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 30_000 });
      cleanUpAfterTest(() => harness.close());
      for (const [index, number] of [1, 5].entries()) {
        await harness.emit('ticket:updated', { id: String(insertedId), version: number });
        await harness.acked('ticket:updated', undefined, { times: index + 1 });
      }

      expect(handled).toEqual(expected);
    },
  );
});
