import { MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics';
import { Registry } from 'prom-client';
import { openTelemetry } from '../../lib/telemetry/opentelemetry/index.js';
import { StanMetrics } from '../../lib/telemetry/prometheus/index.js';
import { cleanUpAfterTest } from './cleanup.js';

/** Measures one app with both Prometheus and OpenTelemetry. A series is its labels and `value`, or a histogram's count. */
export function createMetrics() {
  const reader = new OnDemandReader();
  const meterProvider = new MeterProvider({ readers: [reader] });
  cleanUpAfterTest(() => meterProvider.shutdown());
  const registry = new Registry();
  return {
    telemetry: openTelemetry({ meterProvider }),
    measure(options) {
      const metrics = new StanMetrics({ ...options, registry });
      cleanUpAfterTest(() => metrics.close());
    },
    async readPrometheus(name) {
      const { type, values } = await registry.getSingleMetric(name).get();
      return values
        .filter(({ metricName }) => type !== 'histogram' || metricName.endsWith('_count'))
        .map(({ labels, value }) => ({ ...labels, value }));
    },
    async readOpenTelemetry(name) {
      const { resourceMetrics } = await reader.collect();
      return resourceMetrics.scopeMetrics
        .flatMap(({ metrics }) => metrics)
        .filter(({ descriptor }) => descriptor.name === name)
        .flatMap(({ dataPoints }) => dataPoints)
        .map(({ attributes, value }) => ({ ...attributes, value: value.count ?? value }));
    },
  };
}

export class OnDemandReader extends MetricReader {
  protected onForceFlush(): Promise<void> {
    return Promise.resolve();
  }

  protected onShutdown(): Promise<void> {
    return Promise.resolve();
  }
}
