import { NestApplication, NestFactory } from '@nestjs/core';
import { Server } from '@nestjs/microservices';
import { ServerStan, StanModule, startService } from 'nestjs-stan';
import { describe, expect, it, vi } from 'vitest';
import { StanTestHarness } from 'nestjs-stan/testing';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { collectingLogger, moduleOf } from '../../../support/stan-app.js';
import { eventually } from '../../../support/wait.js';

/** Like most custom transports, it reports no status. */
class OtherTransport extends Server {
  listen = vi.fn((callback: (error?: Error) => void) => callback());
  close = vi.fn();
}

async function createApp() {
  const harness = await StanTestHarness.start({ module: moduleOf({}) });
  cleanUpAfterTest(() => harness.close());
  const { url: servers, clusterId } = harness.broker;
  const imports = [StanModule.forRoot({ service: 'orders', servers, clusterId })];
  const logger = collectingLogger();
  const app = await NestFactory.create(moduleOf({ imports }), { logger, abortOnError: false });
  cleanUpAfterTest(() => app.close());
  const connect = () => {
    const strategy = new OtherTransport();
    app.connectMicroservice({ strategy });
    return strategy.listen;
  };
  return { app, connect, log: logger.lines };
}

describe('startService() beside other transports', () => {
  it('starts only the transports that the app has not started', async () => {
    const { app, connect } = await createApp();
    const started = connect();
    await app.startAllMicroservices();
    const connected = connect();
    await startService(app);
    expect(started).toHaveBeenCalledOnce();
    expect(connected).toHaveBeenCalledOnce();
  });

  it('warns once if the app starts the transports again afterwards', async () => {
    const { app, connect, log } = await createApp();
    connect();
    const findWarnings = () => log.filter(({ text }) => text.includes('remove the later startAllMicroservices()'));
    await startService(app);
    expect(findWarnings()).toEqual([]);
    await app.startAllMicroservices();
    expect(findWarnings()).toHaveLength(1);
  });

  it('shares the outcome of a start that is under way', async () => {
    const { app, connect, log } = await createApp();
    const listen = connect().mockImplementation(() => undefined);
    const outcomes = Promise.allSettled([app.startAllMicroservices(), startService(app)]);
    await eventually(() => log.some(({ text }) => text.includes('only publishes')));
    expect(listen).toHaveBeenCalledOnce();
    const reason = new Error('the port is taken');
    listen.mock.calls[0][0](reason);
    expect(await outcomes).toMatchObject([{ reason }, { reason }]);
  });

  it('starts only the failed transport again when it is retried', async () => {
    const { app, connect } = await createApp();
    const healthy = connect();
    const failing = connect().mockImplementationOnce((callback) => callback(new Error('the port is taken')));
    await expect(startService(app)).rejects.toThrow('the port is taken');
    await startService(app);
    expect(healthy).toHaveBeenCalledOnce();
    expect(failing).toHaveBeenCalledTimes(2);
  });

  it('starts no transport if a test has stubbed startAllMicroservices()', async () => {
    const { app, connect } = await createApp();
    const listen = connect();
    const stub = vi.spyOn(NestApplication.prototype, 'startAllMicroservices').mockResolvedValue(app);
    cleanUpAfterTest(() => stub.mockRestore());
    await startService(app);
    expect(listen).not.toHaveBeenCalled();
  });

  it('starts a mock that inherits from ServerStan', async () => {
    const { app } = await createApp();
    const { listen, close } = new OtherTransport();
    app.connectMicroservice({ strategy: Object.assign(Object.create(ServerStan.prototype), { listen, close }) });
    await startService(app);
    expect(listen).toHaveBeenCalledOnce();
  });

  it('starts a transport again that the app has closed', async () => {
    const { app, connect } = await createApp();
    const listen = connect();
    await app.startAllMicroservices();
    const [microservice] = app.getMicroservices();
    // Otherwise Nest would shut down the whole app.
    microservice.setIsTerminated(true);
    await microservice.close();
    await startService(app);
    expect(listen).toHaveBeenCalledTimes(2);
  });
});
