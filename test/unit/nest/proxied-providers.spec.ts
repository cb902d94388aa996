import { NestFactory } from '@nestjs/core';
import { Registry } from 'prom-client';
import { describe, expect, it, vi } from 'vitest';
import { StanBroker } from '../../../lib/broker/index.js';
import { ClientStan, ServerStan, StanHealthIndicator, StanModule, startService } from '../../../lib/index.js';
import { StanMetricsModule } from '../../../lib/telemetry/prometheus/index.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { isSlowHashWarning, moduleOf } from '../../support/stan-app.js';

/** Like the agent of @nestjs/observe outside a trace: callers hold the Proxy, but methods run on its target. */
function wrap<Instance>(instance: Instance): Instance {
  if (!(instance instanceof Object) || !/Stan|^Service/.test(instance.constructor.name)) return instance;
  return new Proxy(instance, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key);
      return typeof value === 'function' && key !== 'constructor' ? (value.bind(target) as unknown) : value;
    },
  });
}

async function startBroker() {
  const broker = await StanBroker.start({ port: 0 });
  cleanUpAfterTest(() => broker.close());
  return { clusterId: broker.clusterId, servers: broker.url };
}

async function startInstrumentedApp(importCount: number) {
  const options = { ...(await startBroker()), service: 'orders' };
  const registry = new Registry();
  const imports = [
    ...Array.from({ length: importCount }, () => StanModule.forRoot(options)),
    StanMetricsModule.register({ registry }),
  ];
  const controllers = [listenerFor('ticket', {}, () => undefined)];
  const logger = { log: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const app = await NestFactory.create(moduleOf({ imports, controllers }), {
    logger,
    instrument: { instanceDecorator: wrap },
  });
  cleanUpAfterTest(async () => {
    await app.close();
    app.useLogger(false);
  });
  await startService(app, { enableShutdownHooks: false });
  return { app, registry, logger };
}

describe('providers that are wrapped in a Proxy', () => {
  it('count as one server in health and the metrics', async () => {
    const { app, registry } = await startInstrumentedApp(1);
    const handled = new Promise((resolve) => app.get(ServerStan).on('handled', resolve));
    await app.get(ClientStan).emitAsync('ticket', {});
    await handled;

    expect(await registry.metrics()).toMatch(/^stan_handled_total\{.*outcome="acked".*\} 1$/m);
    expect((await app.get(StanHealthIndicator).check()).stan).toEqual({
      status: 'up',
      server: 'connected',
      client: 'connected',
    });
  });

  it('count as one service if forRoot() is imported twice', async () => {
    const { logger } = await startInstrumentedApp(2);
    expect(logger.warn.mock.calls.filter(([text]) => !isSlowHashWarning(text))).toEqual([]);
  });

  it('leave the gauges of OpenTelemetry when they are closed through the Proxy', async () => {
    const stateSources = new Set();
    const telemetry = { publish: vi.fn(), handle: vi.fn(), metricsHooks: { stateSources, onRequest: vi.fn() } };
    const options = { ...(await startBroker()), clientId: 'orders', telemetry };
    const [server, client] = [new ServerStan(options), new ClientStan(options)];
    await client.connect();
    expect(stateSources.size).toBe(2);

    for (const instance of [server, client]) await new Proxy(instance, {}).close();
    expect(stateSources.size).toBe(0);
  });
});
