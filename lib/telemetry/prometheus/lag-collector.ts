import type { Counter } from '@prometheus-io/client';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ServerStan } from '../../nest/server-stan.js';
import type { HandlerLoad } from '../../nest/subscriptions/handler-subscription.js';
import type { SubscriptionLag } from '../../stan-monitoring/index.js';
import { toLagLabels, toSeriesKey } from '../lag-labels.js';
import type { LagIdentity, LagLabels } from '../lag-labels.js';
import type { MetricSet } from './metric-set.js';
import { getServerState } from './mocks.js';
import type { StanMetricsLag } from './stan-metrics-options.js';

/** Fetches the lag of all handlers once per scrape, for all gauges that derive from it. */
export class LagCollector {
  private inFlight: Promise<void> | undefined;
  /** Each server's subscriptions. Kept after it closes, since its events continue to pile up or expire. */
  private readonly subscribed = new Map<ServerStan, readonly HandlerLoad[]>();

  /** Lost events that are not in the counter yet, keyed by labels. */
  private readonly lost = new Map<string, number>();
  private readonly shown = new Set<string>();
  private readonly sources = new Map<ServerStan, StanMetricsLag>();

  constructor(
    source: StanMetricsLag | undefined,
    private readonly servers: readonly ServerStan[],
  ) {
    this.findSubscriptions();
    for (const server of servers) this.setSource(server, source);
  }

  setSource(server: ServerStan, source: StanMetricsLag | undefined): void {
    if (source === undefined) return;
    this.sources.set(server, source);
    getServerState(server)?.setLagSource(source);
  }

  /** Sets the gauges. Never rejects, since an unreachable monitoring port must not fail the scrape. */
  collect(gauges: LagGauges): Promise<void> {
    this.inFlight ??= this.read(gauges).finally(() => (this.inFlight = undefined));
    return this.inFlight;
  }

  countLost(event: LagIdentity & { readonly count: number }): void {
    const key = toSeriesKey(event);
    this.lost.set(key, (this.lost.get(key) ?? 0) + event.count);
  }

  /**
   * Adds lost events to the counter. A new series is first exported as 0, even if events were lost at startup, because
   * `increase()` needs two samples.
   */
  async collectLost(counter: Counter<keyof LagLabels>, gauges: LagGauges): Promise<void> {
    await this.collect(gauges);
    for (const load of [...this.subscribed.values()].flat()) {
      const key = toSeriesKey(load);
      const count = this.shown.has(key) ? (this.lost.get(key) ?? 0) : 0;
      counter.inc(toLagLabels(load), count);
      if (count > 0) this.lost.delete(key);
      this.shown.add(key);
    }
  }

  private async read(gauges: LagGauges): Promise<void> {
    this.findSubscriptions();
    const queried = [...this.sources].filter(([server]) => this.subscribed.has(server));
    if (queried.length === 0) {
      // The port is not queried, so its state is unknown.
      reset(gauges);
      gauges.monitoringUp.remove();
      return;
    }
    const requests = queried.flatMap(([server, source]) =>
      (this.subscribed.get(server) ?? []).map(async (load) => ({
        server,
        source,
        group: getServiceName(load),
        lag: await source.of(load.subject, load),
      })),
    );
    // On JetStream one stream may be unavailable; the others keep their series.
    const results = await Promise.allSettled(requests);
    reset(gauges);
    const pauses = new Map(
      this.servers.map((server) => [
        server,
        getServerState(server)
          ?.listProblems()
          .filter(({ kind }) => kind === 'paused'),
      ]),
    );
    // Equal labels of two clusters add up, whereas two servers of one cluster report the same subscription.
    const series = new Map<string, Map<StanMetricsLag, Reading>>();
    for (const result of results) {
      if (result.status === 'rejected' || result.value.lag === undefined) continue;
      const { server, source, group, lag } = result.value;
      const key = toSeriesKey(lag);
      // A pause of the whole subject names no service.
      const isPaused = (pauses.get(server) ?? []).some(
        ({ subject, service = group }) => subject === lag.subject && service === group,
      );
      series.set(key, new Map(series.get(key)).set(source, { ...lag, isPaused }));
      getServerState(server)?.reportLag(lag);
    }
    for (const readings of series.values()) setGauges(gauges, [...readings.values()]);
    gauges.monitoringUp.set(results.every(({ status }) => status === 'fulfilled') ? 1 : 0);
  }

  private findSubscriptions(): void {
    for (const server of this.servers) {
      const loads = server.load();
      if (loads.length > 0) this.subscribed.set(server, loads);
    }
  }
}

type LagGauges = Pick<MetricSet, 'lag' | 'unacked' | 'lost' | 'offline' | 'durablePaused' | 'monitoringUp'>;

function reset({ lag, unacked, lost, offline, durablePaused }: LagGauges): void {
  for (const gauge of [lag, unacked, lost, offline, durablePaused]) gauge.reset();
}

type Reading = SubscriptionLag & { readonly isPaused: boolean };

function setGauges(gauges: LagGauges, readings: readonly Reading[]): void {
  for (const reading of readings) {
    const labels = toLagLabels(reading);
    gauges.lag.inc(labels, reading.total);
    gauges.unacked.inc(labels, reading.unacked);
    gauges.lost.inc(labels, reading.lost);
    gauges.offline.set(labels, Number(readings.some(({ isOffline, isPaused }) => isOffline && !isPaused)));
    gauges.durablePaused.set(labels, Number(readings.some(({ isPaused }) => isPaused)));
  }
}
