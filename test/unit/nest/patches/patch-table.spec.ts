import { Controller, ValidationPipe } from '@nestjs/common';
import type { INestApplication } from '@nestjs/common';
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';

import { StanEventPattern } from '../../../../lib/index.js';
import { nestPatches } from '../../../../lib/nest/patches/patch-table.js';
import { startFakeApp } from '../../../support/fake-app.js';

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
    expect(warnings().filter((text) => text.includes('useGlobalPipes() came too late'))).toHaveLength(1);
  });

  it('let setTransportId() choose the handlers again after registration', async () => {
    const { app, server } = await startFakeApp({ controllers: [Orders], isHybrid: true });
    await server.close();
    server.setTransportId(billing);
    expect(server.transportId).toBe(billing);
    expect((app as INestApplication).getMicroservices()).toHaveLength(1);
    expect([...server.getHandlers().keys()]).toContain('paid');
  });

  it('are all documented', () => {
    const page = readFileSync(new URL('../../../../docs/nest-patches.md', import.meta.url), 'utf8');
    for (const name of Object.keys(nestPatches)) expect(page).toContain(`\`${name}\``);
  });
});
