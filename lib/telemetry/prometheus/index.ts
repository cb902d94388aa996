/* The entry point nestjs-stan/prometheus: metrics by `@prometheus-io/client` or prom-client, both optional peers. */

export { StanMetrics } from './stan-metrics.js';
export { StanMetricsModule } from './stan-metrics.module.js';
export type { StanMetricsAsyncOptions } from './stan-metrics.module.js';
export type { StanMetricsLag, StanMetricsOptions, StanMetricsRegistry } from './stan-metrics-options.js';
