import type { ClientStan } from '../../nest/client-stan.js';
import type { ServerStan } from '../../nest/server-stan.js';
import type { StanOutbox } from '../../nest/stan-outbox.js';
import type { StanLag } from '../../stan-monitoring/index.js';

/**
 * Fetches the lag at each scrape: a `StanLag`.
 * @publicApi
 */
export type StanMetricsLag = Pick<StanLag, 'of'>;

/**
 * A `Registry` of `@prometheus-io/client`, or of prom-client.
 * @publicApi
 */
export interface StanMetricsRegistry {
  readonly contentType: string;
  getSingleMetric(name: string): unknown;
  registerMetric(metric: never): void;
  removeSingleMetric(name: string): void;
}

/**
 * What is measured, and where the metrics go.
 * @publicApi
 */
export interface StanMetricsOptions {
  /** The servers whose handlers are measured. */
  readonly server?: ServerStan | readonly ServerStan[];
  /** The clients whose publishes and requests are measured. */
  readonly client?: ClientStan | readonly ClientStan[];
  /**
   * Fetches the lag of each handler of `server` at every scrape. If the monitoring port is unreachable, the lag is
   * omitted and `stan_monitoring_up` is 0.
   */
  readonly lag?: StanMetricsLag;
  /** The outbox whose events are counted at each scrape. */
  readonly outbox?: StanOutbox;
  /** The registry to which the metrics are added. @defaultValue the global registry of each installed client */
  readonly registry?: StanMetricsRegistry;
  /**
   * The prefix of every metric name. If the app has a metric of the same name, the package's is left out, with a warning.
   * @defaultValue 'stan_'
   */
  readonly prefix?: string;
  /**
   * Buckets of the histograms. Unit: seconds.
   * @defaultValue 0.001 to 30
   */
  readonly buckets?: readonly number[];
}
