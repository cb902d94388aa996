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

  it('warn once about a global pipe that is set after registration', async () => {
    const { app, warnings } = await startFakeApp({ controllers: [Orders], isHybrid: true });
    app.useGlobalPipes(new ValidationPipe());
    app.useGlobalPipes(new ValidationPipe());
    expect(warnings().filter((text) => text.includes('useGlobalPipes() was called too late'))).toHaveLength(1);
  });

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
