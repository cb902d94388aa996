import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import type { INestApplication } from '@nestjs/common';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { ClientStan, ServerStan, StanHealthIndicator, StanModule, startService } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { describe, expect, it } from 'vitest';
import { testEnvironment } from '../../../lib/nest/module/test-environment.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { useEventLoopTime } from '../../support/event-loop-time.js';
import { collectingLogger, moduleOf } from '../../support/stan-app.js';

describe('startService', () => {
  /** Returns the error and the warnings of a start without environment variables. */
  async function failToStart(servers: string) {
    const reconnect = { firstConnectTimeoutMs: 600 };
    const forRoot = StanModule.forRoot({ service: 'orders', servers, connectTimeoutMs: 100, reconnect });
    const controllers = [listenerFor('tickets', {}, () => undefined)];
    const logger = collectingLogger();
    const app = await testEnvironment.run({ variables: {}, options: { servers } }, () =>
      NestFactory.create(moduleOf({ imports: [forRoot], controllers }), { logger, abortOnError: false }),
    );
    cleanUpAfterTest(() => app.close());
    const error = await startService(app).catch(String);
    return { error, warnings: logger.lines.filter(({ level }) => level === 'warn').map(({ text }) => text) };
  }

  it('suggests NATS_CLUSTER_ID once if the server has another cluster id', async () => {
    const broker = await StanBroker.start({ port: 0, clusterId: 'shop' });
    cleanUpAfterTest(() => broker.close());
    useEventLoopTime();
    const { error, warnings } = await failToStart(broker.url);
    const hint = 'or set NATS_CLUSTER_ID (it asks for "test-cluster")';
    expect(error).toContain(`is correct; ${hint}`);
    expect(warnings.filter((text) => text.includes(`check that the server is running, ${hint}`))).toHaveLength(1);
  });

  it('does not suggest NATS_CLUSTER_ID if the server is down', async () => {
    useEventLoopTime();
    const { error, warnings } = await failToStart(`127.0.0.1:${String(await closedPort())}`);
    expect(error).toContain('ECONNREFUSED');
    expect([error, ...warnings].join()).not.toContain('NATS_CLUSTER_ID');
  });

  async function startWithoutBroker() {
    const servers = `127.0.0.1:${String(await closedPort())}`;
    const imports = [StanModule.forRoot({ service: 'orders', servers })];
    const controllers = [listenerFor('tickets', {}, () => undefined)];
    const logger = collectingLogger();
    const app = await NestFactory.create(moduleOf({ imports, controllers }), { logger });
    cleanUpAfterTest(() => app.close());
    const waiting = new Promise((resolve) => app.get(ServerStan).on('connectAttemptFailed', resolve));
    return { app, waiting, log: logger.lines, start: () => startService(app, { enableShutdownHooks: false }) };
  }

  it('resolves if a signal shuts the app down while it waits for the broker', async () => {
    const { app, waiting, log, start } = await startWithoutBroker();
    // Nest 10 leaks the listeners of an app that enables its hooks twice, as in another file. They would end this worker.
    for (const listener of process.listeners('SIGUSR2')) {
      process.off('SIGUSR2', listener);
      cleanUpAfterTest(() => void process.on('SIGUSR2', listener));
    }
    process.once('SIGUSR2', () => void app.close());
    const starting = start();
    await waiting;
    process.emit('SIGUSR2', 'SIGUSR2');
    await expect(starting).resolves.toBeUndefined();
    expect(log).toContainEqual({ level: 'log', text: expect.stringMatching(/SIGUSR2 has interrupted the start(?!:)/) });
  });

  it('rejects if the app is closed without a signal while it waits for the broker', async () => {
    const { app, waiting, start } = await startWithoutBroker();
    const starting = start();
    await waiting;
    await Promise.all([expect(starting).rejects.toMatchObject({ code: 'STAN_CLOSED' }), app.close()]);
  });

  async function createPublisher() {
    const module = await Test.createTestingModule({ imports: [StanModule.forRoot({ service: 'orders' })] })
      .overrideProvider(ClientStan)
      .useValue({})
      .compile();
    const logger = collectingLogger();
    const app = module.createNestApplication({ logger });
    cleanUpAfterTest(() => app.close());
    return { app, log: logger.lines };
  }

  it.each([
    [{}, [1, 1]],
    [{ enableShutdownHooks: false }, [0, 0]],
    [{ enableShutdownHooks: [] }, [1, 1]],
    [{ enableShutdownHooks: ['sigterm', 'SIGINT'] }, [1, 0]],
  ])('with %j adds %j listeners for SIGTERM and SIGHUP', async (options, added) => {
    const { app } = await createPublisher();
    const countListeners = () => ['SIGTERM', 'SIGHUP'].map((signal) => process.listenerCount(signal));
    const before = countListeners();
    await startService(app, options);
    expect(countListeners().map((count, index) => count - before[index])).toEqual(added);
  });

  it.each([
    ['SIGTERM', [{ level: 'log', text: expect.stringMatching(/on SIGTERM(?!;)/) }]],
    ['SIGHUP', [{ level: 'warn', text: expect.stringMatching(/on SIGHUP; .*enableShutdownHooks/) }]],
    [undefined, []],
  ])('logs the signal of a shutdown, if there is one: %s', async (signal, lines) => {
    const { app, log } = await createPublisher();
    await startService(app);
    await app.close(signal);
    expect(log.filter(({ text }) => text.includes('shutting down'))).toEqual(lines);
  });

  it.each([
    [{ enableShutdownHook: false }, /did you mean "enableShutdownHooks"/],
    [{ enableShutdownHooks: 'never' }, /"enableShutdownHooks" of startService\(\): expected true or false/],
    [{ enableShutdownHooks: ['SIGTREM'] }, /a list of signals/],
    [{ enableShutdownHooks: ['SIGKILL'] }, /a list of signals/],
  ])('rejects the options %o', async (options, message) => {
    await expect(startService({} as INestApplication, options as never)).rejects.toThrow(message);
  });

  it('reports what the app is missing', async () => {
    const app = await NestFactory.create(moduleOf({}), { logger: false });
    cleanUpAfterTest(() => app.close());
    await expect(startService(app)).rejects.toThrow('an app whose module imports StanModule.forRoot({ service');
    await expect(startService({} as INestApplication)).rejects.toThrow('an app made by NestFactory.create()');
  });
});

it('explains that the module already provides health if it is listed as a provider', async () => {
  @Module({ providers: [StanHealthIndicator] })
  class OrdersModule {}
  await expect(
    NestFactory.createApplicationContext(OrdersModule, { logger: false, abortOnError: false }),
  ).rejects.toThrow('With StanModule.forRoot() leave the class out of "providers"');
});

async function closedPort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await new Promise((resolve) => server.once('listening', resolve));
  const { port } = server.address() as AddressInfo;
  await new Promise((resolve) => server.close(resolve));
  return port;
}
