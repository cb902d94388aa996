/* Behaviour that needs extra code on Nest 10. scripts/test-versions.mjs runs this file on that version. */
import { Controller, ValidationPipe } from '@nestjs/common';
import type { ModuleMetadata } from '@nestjs/common';
import { HttpAdapterHost, NestFactory } from '@nestjs/core';
import { ClientStan, StanEventPattern, StanModule, startService } from 'nestjs-stan';
import { StanDashboardModule } from 'nestjs-stan/dashboard';
import { StanMetricsModule } from 'nestjs-stan/prometheus';
import { once } from 'node:events';
import { Registry } from 'prom-client';
import { describe, expect, it, vi } from 'vitest';

import { onHttpListening } from '../../../../lib/nest/patches/nest-versions.js';
import { brokers } from '../../../support/brokers.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { nestMajor } from '../../../support/nest-version.js';
import { moduleOf } from '../../../support/stan-app.js';

async function createApp(metadata: ModuleMetadata) {
  const app = await NestFactory.create(moduleOf(metadata), { logger: false, abortOnError: false });
  cleanUpAfterTest(() => app.close());
  return app;
}

async function startBroker() {
  const broker = await brokers[0].start();
  cleanUpAfterTest(() => broker.close());
  return { servers: broker.url, clusterId: broker.clusterId };
}

describe('on every version of Nest', () => {
  it.each([
    ['forRoot', (connection) => StanModule.forRoot({ service: 'orders', ...connection })],
    ['register', (connection) => StanModule.register({ clientId: 'orders', ...connection })],
  ])('the client of %s() can publish in onApplicationShutdown()', async (_, createModule) => {
    const record = vi.fn();
    const useFactory = (client: ClientStan) => ({
      onApplicationShutdown: () => client.emitAsync('stopped', {}).then(record, record),
    });
    const app = await createApp({
      imports: [createModule(await startBroker())],
      providers: [{ provide: 'hooks', inject: [ClientStan], useFactory }],
    });
    await app.init();
    await app.close();
    expect(record).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ guid: expect.any(String) }));
  });

  it('startService() does not repeat the hooks of an initialized app', async () => {
    const onModuleInit = vi.fn();
    const app = await createApp({
      imports: [StanModule.forRoot({ service: 'orders', ...(await startBroker()) })],
      providers: [{ provide: 'hooks', useValue: { onModuleInit } }],
    });
    await app.init();
    await startService(app, { enableShutdownHooks: false });
    expect(onModuleInit).toHaveBeenCalledOnce();
  });

  it('app.listen() counts as listening, but a port that a test opens does not', async () => {
    const [app, listener] = [await createApp({}), vi.fn()];
    onHttpListening(app.get(HttpAdapterHost), listener);
    await once(app.getHttpServer().listen(0, '127.0.0.1'), 'listening');
    await once(app.getHttpServer().close(), 'close');
    expect(listener).not.toHaveBeenCalled();
    await app.listen(0, '127.0.0.1');
    expect(listener).toHaveBeenCalledOnce();
  });

  it('modules that differ only in their options are not merged', async () => {
    const registries = [new Registry(), new Registry()];
    const paths = ['first', 'second'];
    const app = await createApp({
      imports: [
        StanModule.forRoot({ service: 'orders', ...(await startBroker()) }),
        ...registries.map((registry) => StanMetricsModule.register({ registry })),
        ...paths.map((path) => StanDashboardModule.forRoot({ path, auth: { guards: [{ canActivate: () => true }] } })),
      ],
    });
    await app.listen(0, '127.0.0.1');
    for (const path of paths)
      expect((await fetch(`${await app.getUrl()}/${path}`, { method: 'HEAD' })).status).toBe(200);
    for (const registry of registries) expect(await registry.getMetricsAsArray()).not.toEqual([]);
  });
});

it('warns about a late global pipe of a standalone microservice only on Nest 10', async () => {
  @Controller()
  class Orders {
    @StanEventPattern('placed')
    placed(): void {
      // Only its registration matters.
    }
  }
  const { app, warnings } = await startFakeApp({ controllers: [Orders] });
  app.useGlobalPipes(new ValidationPipe());
  expect(warnings().some((text) => text.includes('useGlobalPipes() was called too late'))).toBe(nestMajor < 11);
});
