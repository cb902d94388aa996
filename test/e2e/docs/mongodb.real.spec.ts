import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { getModelToken } from '@nestjs/mongoose';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { StanTestHarness } from 'nestjs-stan/testing';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { describeWithMongo, useMongo } from '../../support/mongodb/use-mongodb.js';
import { root, writePageFiles } from './page-files.js';

const folder = await writePageFiles('mongodb-page', await readFile(join(root, 'docs/consistency/mongodb.md'), 'utf8'));

// Its test uses the globals of Jest.
const servicePage = (await readFile(join(root, 'docs/recipes/mongoose-service.md'), 'utf8')).replace(
  '// orders.spec.ts\n',
  "$&import { afterEach, beforeEach, expect, it } from 'vitest';\n",
);
const serviceFolder = await writePageFiles('mongoose-service', servicePage);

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
    await harness.advance('31s');
    await harness.acked('payment:received');
    await harness.emit('payment:received', { orderId: id, amount: 20 }, { id: 'payment-1' });
    await harness.acked('payment:received', (_, { sequence }) => sequence === 2);

    expect((await orders.findById(id)).paid).toBe(20);
  });
});
