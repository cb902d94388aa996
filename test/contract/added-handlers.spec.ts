// @module-tag slow
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientStan, ServerStan, StanHealthIndicator, StanModule, startService } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { getServer } from '../../lib/nest/compat/nest-versions.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { collectingLogger } from '../support/stan-app.js';
import { eventually } from '../support/wait.js';

contract('handlers for subjects from the configuration', (t) => {
  it('subscribes handlers that are added before the start, and stays healthy', async () => {
    const [early, inHook] = [fresh('early'), fresh('hook')];
    const handled: unknown[] = [];
    const handle = async (data: unknown) => void handled.push(data);
    @Injectable()
    class Subscriber {
      constructor(private readonly server: ServerStan) {}

      onModuleInit() {
        this.server.addHandler(inHook, handle, true, { concurrency: 2 });
      }
    }
    const { url: servers, clusterId, driver } = t.broker;
    @Module({
      imports: [StanModule.forRoot({ service: fresh('orders'), servers, clusterId, driver })],
      providers: [Subscriber],
    })
    class AppModule {}
    const app = await NestFactory.create(AppModule, { logger: collectingLogger(), abortOnError: false });
    cleanUpAfterTest(() => app.close());
    app.get(ServerStan).addHandler(early, handle, true, { concurrency: 5 });
    await startService(app, { enableShutdownHooks: false });

    await app.get(ClientStan).emitAsync(early, 1);
    await eventually(() => expect(handled).toEqual([1]));
    await app.get(ClientStan).emitAsync(inHook, 2);
    await eventually(() => expect(handled).toEqual([1, 2]));
    expect((await app.get(StanHealthIndicator).check()).stan.status).toBe('up');
  });

  it('keeps an added handler when the transport id changes', async () => {
    const subject = fresh('orders');
    const { server } = await t.app({
      onServer: (created) => created.addHandler(subject, async () => undefined, true, {}),
      configure: (app) => {
        (app as unknown as { registerListeners(): void }).registerListeners();
        (getServer(app) as ServerStan).setTransportId(Symbol('other'));
      },
    });
    expect(server.subscriptions()).toMatchObject([{ subject }]);
  });

  it('rejects a handler that is added after the start', async () => {
    const { server } = await t.app({ controllers: [listenerFor(fresh('orders'), {}, () => undefined)] });
    expect(() => server.addHandler('late', async () => undefined, true, {})).toThrow(/has already started/);
  });

  it('warns about a subject that starts with "undefined"', async () => {
    const { log } = await t.app({ controllers: [listenerFor(`undefined.${fresh('orders')}`, {}, () => undefined)] });
    expect(log.filter(({ level }) => level === 'warn').map(({ text }) => text)).toEqual([
      expect.stringContaining('a variable was probably not set yet'),
    ]);
  });
});
