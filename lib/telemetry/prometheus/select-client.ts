import type * as Prometheus from '@prometheus-io/client';

import { InvalidOptionError } from '../../core/errors/options.js';
import loadClientPackages from './client-packages.cjs';
import type { StanMetricsRegistry } from './stan-metrics-options.js';

/**
 * Selects the package whose classes create the metrics, and their registries. By default those are the global registries
 * of all installed clients, since any of them may be the one that the app serves. Both accept each other's metrics.
 * @throws InvalidOptionError if no client is installed
 */
export function selectClient(registry: StanMetricsRegistry | undefined): SelectedClient {
  const clients = loadClientPackages() as PrometheusClient[];
  const client = clients.find(({ Registry }) => registry instanceof Registry) ?? clients[0];
  if (client === undefined)
    throw new InvalidOptionError('registry', 'a registry of a Prometheus client', registry, {
      owner: 'StanMetrics',
      conflict:
        'needs @prometheus-io/client or prom-client, and neither is installed; run "npm i @prometheus-io/client"',
    });
  const registries = registry === undefined ? clients.map(({ register }) => register) : [registry];
  return { client, registries: registries as Prometheus.Registry[] };
}

export interface SelectedClient {
  readonly client: PrometheusClient;
  readonly registries: readonly Prometheus.Registry[];
}

/** The part that `@prometheus-io/client` shares with prom-client, its earlier name. */
type PrometheusClient = Pick<typeof Prometheus, 'Counter' | 'Gauge' | 'Histogram' | 'Registry' | 'register'>;
