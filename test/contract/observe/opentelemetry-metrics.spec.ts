// @module-tag slow
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { NonRetriableException, durableQueue } from 'nestjs-stan';
import { openTelemetry } from 'nestjs-stan/opentelemetry';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import { OnDemandReader } from '../../support/exported-metrics.js';
import { fresh } from '../../support/fresh.js';

/** A reader that collects on demand. */
interface Point {
  readonly attributes: Record<string, unknown>;
  /** The sum of a counter, or the number of values in a histogram. */
  readonly count: number;
  readonly boundaries: readonly number[] | undefined;
}

interface Metric {
  readonly unit: string;
  readonly points: readonly Point[];
}

contract('OpenTelemetry metrics', (t) => {
  it('record publishes, runs and errors in the four instruments of the semantic conventions', async () => {
    const metrics = recordMetrics();
    const telemetry = openTelemetry({ meterProvider: metrics.provider });
    const subject = fresh('ticket');
    const listener = listenerFor(subject, { ...durableQueue('orders') }, (data) => {
      if (data === 2) throw new NonRetriableException('never');
    });
    const app = await t.app({ controllers: [listener], server: { telemetry } });
    const client = await t.client({ telemetry });
    for (const event of [1, 2, 3]) await client.emitAsync(subject, event);
    await expect(client.emitAsync('not a subject', 4)).rejects.toThrow();
    await t.eventually(async () => sum((await metrics.read())['messaging.client.consumed.messages']) === 3);

    const read = await metrics.read();
    expect(Object.keys(read).sort()).toEqual([
      'messaging.client.consumed.messages',
      'messaging.client.operation.duration',
      'messaging.client.sent.messages',
      'messaging.process.duration',
      'stan.backoff.events',
    ]);
    const serverAttributes = { 'server.address': '127.0.0.1', 'server.port': t.broker.port };
    const common = {
      'messaging.system': t.broker.features.sessions ? 'nats_streaming' : 'nats_jetstream',
      ...serverAttributes,
    };
    const publish = { ...common, 'messaging.operation.name': 'publish', 'messaging.operation.type': 'send' };
    const run = {
      ...common,
      'messaging.operation.name': 'process',
      'messaging.operation.type': 'process',
      'messaging.destination.name': subject,
      'messaging.consumer.group.name': 'orders',
      'messaging.destination.subscription.name': 'orders',
    };
    const published = [
      { attributes: { ...publish, 'messaging.destination.name': subject }, count: 3 },
      {
        attributes: {
          ...publish,
          'messaging.destination.name': 'not a subject',
          'error.type': 'STAN_INVALID_SUBJECT',
        },
        count: 1,
      },
    ];
    const handled = [
      { attributes: run, count: 2 },
      { attributes: { ...run, 'error.type': 'NonRetriableException' }, count: 1 },
    ];
    // The rejected event never left the process.
    expectPoints(read['messaging.client.sent.messages'], '{message}', published.slice(0, 1));
    expectPoints(read['messaging.client.operation.duration'], 's', published);
    expectPoints(read['messaging.client.consumed.messages'], '{message}', handled);
    expectPoints(read['messaging.process.duration'], 's', handled);
    const [duration] = read['messaging.process.duration']?.points ?? [];
    expect(duration?.boundaries?.slice(0, 3)).toEqual([0.005, 0.01, 0.025]);
    // Ids would have unbounded cardinality.
    expect(JSON.stringify(read)).not.toContain(app.clientId);
  });

  it('count a delivery once despite in-process retries, and count an unacked publish if it was sent', async () => {
    const metrics = recordMetrics();
    const telemetry = openTelemetry({ meterProvider: metrics.provider });
    const subject = fresh('ticket');
    let runs = 0;
    const options = { ...durableQueue('orders'), retry: { attempts: 3, delayMs: 10 } };
    const listener = listenerFor(subject, options, () => {
      runs += 1;
      if (runs < 3) throw new Error('not yet');
    });
    await t.app({ controllers: [listener], server: { telemetry } });
    const client = await t.client({ telemetry, publishTimeoutMs: 300 });
    await client.emitAsync(subject, 1);
    await t.eventually(async () => sum((await metrics.read())['messaging.client.consumed.messages']) > 0);
    await t.broker.freeze();
    await expect(client.emitAsync(subject, 2)).rejects.toMatchObject({ code: 'STAN_PUBLISH_TIMEOUT' });
    t.broker.thaw();
    const read = await metrics.read();
    expect([runs, sum(read['messaging.client.consumed.messages'])]).toEqual([3, 1]);
    expect(sum(read['messaging.client.sent.messages'])).toBe(2);
  });

  it('label a publisher\'s subjects as "other" beyond the first 200', async () => {
    const metrics = recordMetrics();
    const client = await t.client({ telemetry: openTelemetry({ meterProvider: metrics.provider }) });
    // None of these can be published; only the subject names matter.
    const emits = Array.from({ length: 210 }, (_, i) => client.emitAsync(`no subject ${i}`, i).catch(() => undefined));
    await Promise.all(emits);
    const points = (await metrics.read())['messaging.client.operation.duration']?.points ?? [];
    expect(points).toHaveLength(201);
    const other = points.filter(({ attributes }) => attributes['messaging.destination.name'] === 'other');
    expect(other.map(({ count }) => count)).toEqual([10]);
  });
});

function expectPoints(
  metric: Metric | undefined,
  unit: string,
  points: readonly Pick<Point, 'attributes' | 'count'>[],
): void {
  expect(metric?.unit).toBe(unit);
  expect(metric?.points.map(({ attributes, count }) => ({ attributes, count }))).toEqual(points);
}

function sum(metric: Metric | undefined): number {
  return metric?.points.reduce((total, { count }) => total + count, 0) ?? 0;
}

function recordMetrics(): { provider: MeterProvider; read(): Promise<Record<string, Metric>> } {
  const reader = new OnDemandReader();
  const provider = new MeterProvider({ readers: [reader] });
  cleanUpAfterTest(() => provider.shutdown());
  const read = async (): Promise<Record<string, Metric>> => {
    const { resourceMetrics } = await reader.collect();
    const all = resourceMetrics.scopeMetrics.flatMap(({ metrics }) => metrics);
    return Object.fromEntries(
      all.map(({ descriptor, dataPoints }) => {
        const points = dataPoints.map(({ attributes, value }) =>
          typeof value === 'number'
            ? { attributes, count: value, boundaries: undefined }
            : { attributes, count: value.count, boundaries: 'buckets' in value ? value.buckets.boundaries : undefined },
        );
        return [descriptor.name, { unit: descriptor.unit, points: points }];
      }),
    );
  };
  return { provider, read };
}
