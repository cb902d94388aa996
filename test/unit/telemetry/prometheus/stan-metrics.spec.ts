import { Logger } from '@nestjs/common';
import * as prometheus from '@prometheus-io/client';
import { StanOutbox } from 'nestjs-stan';
import { StanMetrics } from 'nestjs-stan/prometheus';
import { Counter, Registry, register } from 'prom-client';
import { of } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../../../support/cleanup.js';

it('without the option registry, adds its metrics to the global registry of each client until it is closed', async () => {
  const metrics = new StanMetrics({ client } as never);
  cleanUpAfterTest(() => metrics.close());
  for (const registry of [register, prometheus.register])
    expect(await registry.metrics()).toContain('stan_session_up{client="client"} 1');
  metrics.close();
  for (const registry of [register, prometheus.register]) expect(await registry.metrics()).not.toContain('stan_');
});

it('adds its metrics only to a given registry of @prometheus-io/client', async () => {
  const registry = new prometheus.Registry();
  const metrics = new StanMetrics({ registry, client } as never);
  cleanUpAfterTest(() => metrics.close());
  expect(await registry.metrics()).toContain('stan_session_up{client="client"} 1');
  expect(registry.getSingleMetric('stan_session_up')).toBeInstanceOf(prometheus.Gauge);
  for (const global of [register, prometheus.register]) expect(await global.metrics()).not.toContain('stan_');
});

describe("an app's metric with the name of one of the package's", () => {
  const name = 'orders_requests_total';

  it.each(['before', 'after'])('is exported, with one warning, if it is created %s them', async (order) => {
    const warn = vi.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
    cleanUpAfterTest(() => warn.mockRestore());
    const registry = new Registry();
    const createOwn = () => new Counter({ name, help: 'HTTP', registers: [registry] }).inc(7);
    if (order === 'before') createOwn();
    const metrics = new StanMetrics({ registry, prefix: 'orders_' });
    if (order === 'after') createOwn();

    expect((await registry.metrics()).split('\n')).toEqual(
      expect.arrayContaining([`${name} 7`, '# TYPE orders_handled_total counter']),
    );
    expect(warn.mock.calls).toEqual([[expect.stringContaining(name)]]);
    expect(createOwn).toThrow(name);
    metrics.close();
    expect(registry.getMetricsAsArray().map((metric) => metric.name)).toEqual([name]);
  });
});

const connection = { status: of('connected'), on: () => undefined, off: () => undefined };
const client = { ...connection, pending: () => ({ count: 0, bytes: 0 }) };
const server = {
  ...connection,
  load: () => [],
  subscriptions: () => [],
  parkedByStream: async () => [],
};

it.each([
  ['an outbox', { outbox: { add: async () => undefined } }],
  ['an outbox, with stubs for all methods', { outbox: { listProblems: () => undefined } }],
  ['an outbox that inherits from the class', { outbox: Object.create(StanOutbox.prototype, { isEnabled: {} }) }],
  ['an enabled outbox', { outbox: { isEnabled: true, stats: () => undefined } }],
  ['an outbox whose getters are not stubbed', { outbox: Object.create(StanOutbox.prototype) }],
  ['a client', { client }],
  ['a client whose stubs return nothing', { client: { ...client, pending: () => undefined } }],
  ['a client whose stubs return objects', { client: { ...client, clientConnector: { listProblems: () => ({}) } } }],
  ['a server', { server }],
  ['a server with a stub for every property', { server: { ...server, serverState: () => undefined } }],
])('is scraped with a mock of %s', async (_, mocks) => {
  const registry = new Registry();
  const metrics = new StanMetrics({ registry, ...mocks } as never);
  cleanUpAfterTest(() => metrics.close());
  expect(await registry.metrics()).toContain('# TYPE stan_problems gauge');
});

it.for([
  ['Prometheus', 'stan_lost_events'],
  ['OpenMetrics', 'stan_lost_events_current'],
])('gives each metric family its own name in the %s format', async ([format, gauge], { skip }) => {
  const registry = new Registry();
  if (format === 'OpenMetrics') {
    skip(!('setContentType' in registry), 'OpenMetrics is new in prom-client 15');
    registry.setContentType(Registry.OPENMETRICS_CONTENT_TYPE as never);
  }
  const metrics = new StanMetrics({ registry });
  cleanUpAfterTest(() => metrics.close());
  const text = await registry.metrics();
  const names = text.match(/^# TYPE \S+/gm) ?? [];
  expect(names).toEqual([...new Set(names)]);
  expect(text).toContain(`# TYPE ${gauge} gauge`);
});
