// @module-tag gate-on-jetstream
import { Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientStan, StanModule } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { nestMajor } from '../support/nest-version.js';
import { moduleOf } from '../support/stan-app.js';

contract('a global module that publishes in onApplicationShutdown(), as a job of BullModule may', (t) => {
  const connection = () => ({ clusterId: t.broker.clusterId, driver: t.broker.driver, servers: t.broker.url });
  const forRoot = () => StanModule.forRoot({ service: fresh('exports'), ...connection() });
  const register = (isGlobal: boolean) =>
    StanModule.register({ clientId: fresh('exports'), isGlobal, ...connection() });

  type Queue = (...imports: DynamicModule[]) => DynamicModule;

  /** Resolves with the receipt or the error of the publish. */
  async function shutDown(arrange: (queue: Queue) => DynamicModule[]): Promise<unknown> {
    let outcome: unknown;
    // Like BullModule, it does not inject the client. From Nest 12.8 on, that would change the order.
    const workers = {
      async onApplicationShutdown() {
        outcome = await app
          .get(ClientStan)
          .emitAsync(fresh('done'), {})
          .catch((error: unknown) => error);
      },
    };
    @Module({ providers: [{ provide: 'workers', useValue: workers }] })
    class QueueModule {}
    const imports = arrange((...own) => ({ module: QueueModule, global: true, imports: own }));
    const app = await NestFactory.createApplicationContext(moduleOf({ imports }), { logger: false });
    await app.close();
    return outcome;
  }

  const receipt = { attempts: 1 };
  const advice = { code: 'STAN_CLOSED', message: expect.stringMatching(/import StanModule before it.*isGlobal: true/) };

  it.each([
    ['forRoot() is imported after it', (queue: Queue) => [queue(), forRoot()]],
    ['it registers its own client', (queue: Queue) => [queue(register(false))]],
    ['it registers its own global client', (queue: Queue) => [queue(register(true))]],
  ])('gets an error with the remedy on Nest 11 and later if %s', async (_, arrange) => {
    expect(await shutDown(arrange)).toMatchObject(nestMajor >= 11 ? advice : receipt);
  });

  it.each([
    ['forRoot()', forRoot],
    ['register() with isGlobal', () => register(true)],
  ])('succeeds if the root module imports %s first', async (_, createModule) => {
    expect(await shutDown((queue) => [createModule(), queue()])).toMatchObject(receipt);
  });
});
