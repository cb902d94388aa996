import type { Meter, Observable } from '@opentelemetry/api';

import type { StateSource } from '../../core/observe/service-state.js';
import { stateDescriptions, StateSeries } from '../state-series.js';
import type { StateMetric } from '../state-series.js';

/**
 * Adds the instruments that are read from the sources at each collection. The conventions have none of these, so they are
 * named to become those of `StanMetrics` in Prometheus.
 */
export function observeState(meter: Meter, sources: Iterable<StateSource>): void {
  const series = new StateSeries(sources);
  const options = (metric: StateMetric, unit: string) => ({ description: `${stateDescriptions[metric]}.`, unit });
  const instruments: Record<StateMetric, Observable> = {
    problems: meter.createObservableGauge('stan.problems', options('problems', '{problem}')),
    backoff: meter.createObservableGauge('stan.backoff.events', options('backoff', '{event}')),
    lastSuccess: meter.createObservableGauge('stan.job.last_success.timestamp', options('lastSuccess', 's')),
    lastDue: meter.createObservableGauge('stan.job.last_due.timestamp', options('lastDue', 's')),
    skippedRuns: meter.createObservableCounter('stan.job.skipped_runs', options('skippedRuns', '{run}')),
  };
  meter.addBatchObservableCallback((result) => {
    for (const [metric, found] of Object.entries(series.read()))
      for (const { labels, value } of found) result.observe(instruments[metric as StateMetric], value, labels);
  }, Object.values(instruments));
}
