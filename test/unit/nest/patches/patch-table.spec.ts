import { Controller, ValidationPipe } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';

import { ServerStan, StanEventPattern } from '../../../../lib/index.js';
import { nestPatches } from '../../../../lib/nest/patches/patch-table.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { moduleOf } from '../../../support/stan-app.js';

const billing = Symbol('billing');

@Controller()
class Orders {
  @StanEventPattern('placed')
  placed(): void {
    // Only its registration matters.
  }

  @StanEventPattern('paid', {}, billing)
  paid(): void {
    // As above.
  }
}

describe('the patches of Nest', () => {
  it.each([false, true])('all find their target (hybrid: %s)', async (isHybrid) => {
    const { server, warnings } = await startFakeApp({ controllers: [Orders], isHybrid });
    expect([server.problems(), warnings()]).toEqual([[], []]);
    expect(server.load().map(({ handler }) => handler)).toEqual(['Orders.placed']);
  });

  it('report a missing target with its consequence', async () => {
    const { server } = await startFakeApp({
      controllers: [Orders],
      configure: (app) => {
        const { contextCreator } = Reflect.get(app, 'microservicesModule').listenersController;
        contextCreator.pipesConsumer = {};
      },
    });
    expect(server.problems()).toEqual([
      `nestjs-stan cannot patch PipesConsumer.apply in this version of Nest: ${nestPatches.pipeErrors.ifMissing}`,
    ]);
  });

  it.for(['useGlobalPipes', 'useGlobalGuards', 'useGlobalInterceptors', 'useGlobalFilters', 'registerPreRequestHook'])(
    'make %s() throw after registration',
    async (method, { skip }) => {
      const { app } = await startFakeApp({ controllers: [Orders], isHybrid: true });
      const target = method in app ? app : app.getMicroservices()[0];
      skip(!(method in target), 'this version of Nest has no pre-request hooks');
      expect(() => target[method](new ValidationPipe())).toThrow(new RegExp(`of ${method}.* too late.*getType`));
    },
  );

  it.each([
    ['does not inherit it', [Orders], [{}], false, false],
    ['has no handlers', [], [{}], true, false],
    ['only publishes', [Orders], [{ publishOnly: true }], true, false],
    ['follows one that only publishes', [Orders], [{ publishOnly: true }, {}], true, true],
  ])(
    'reject a late global only for subscribed handlers, if the server %s',
    async (_, controllers, servers, inheritAppConfig, throws) => {
      const app = await NestFactory.create(moduleOf({ controllers }), { logger: false, abortOnError: false });
      cleanUpAfterTest(() => app.close());
      for (const options of servers) {
        const strategy = new ServerStan(
          { clusterId: 'shop', clientId: 'orders-0', ...options },
          () => new FakeDriver(),
        );
        app.connectMicroservice({ strategy }, { inheritAppConfig });
      }
      const [outcome] = await Promise.allSettled([Promise.try(() => void app.useGlobalPipes(new ValidationPipe()))]);
      expect(outcome.status).toBe(throws ? 'rejected' : 'fulfilled');
    },
  );

  it('let setTransportId() choose the handlers again after registration', async () => {
    const app = await NestFactory.create(moduleOf({ controllers: [Orders] }), { logger: false });
    cleanUpAfterTest(() => app.close());
    const strategy = new ServerStan(
      { clusterId: 'shop', clientId: 'orders-0', subscription: { durableName: false } },
      () => new FakeDriver(),
    );
    app.connectMicroservice({ strategy });
    strategy.setTransportId(billing);
    await app.startAllMicroservices();
    expect(strategy.load().map(({ handler }) => handler)).toEqual(['Orders.paid']);
  });

  it('are all documented', () => {
    const page = readFileSync(new URL('../../../../docs/reference/nest-patches.md', import.meta.url), 'utf8');
    for (const name of Object.keys(nestPatches)) expect(page).toContain(`\`${name}\``);
  });
});
