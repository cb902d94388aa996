import type { Counter } from 'prom-client';
import type { SubscriptionLag } from '../../monitoring/index.js';
import type { ServerStan } from '../../nest/server-stan.js';
import type { HandlerLoad } from '../../nest/subscriptions/handler-subscription.js';
import type { MetricSet } from './metric-set.js';
import type { StanMetricsLag } from './stan-metrics-options.js';

/** Looks the lag of all handlers up at a scrape, once for all gauges that show a part of it. */
export class LagCollector {
  private inFlight: Promise<void> | undefined;
  /** What each server has subscribed to, also once it is closed: its events go on to wait, or to be lost. */
  private readonly subscribed = new Map<ServerStan, readonly HandlerLoad[]>();

  /** Lost events that the counter does not show yet, by the labels of their series. */
  private readonly lost = new Map<string, number>();
  private readonly shown = new Set<string>();

  constructor(
    private readonly source: StanMetricsLag | undefined,
    private readonly servers: readonly ServerStan[],
  ) {
    this.findSubscriptions();
    if (source !== undefined) for (const server of servers) server.lookAtLag(source);
  }

  /** Sets the gauges; never rejects, since one port that does not answer must not take all metrics away. */
  collect(gauges: LagGauges): Promise<void> {
    this.inFlight ??= this.read(gauges).finally(() => (this.inFlight = undefined));
    return this.inFlight;
  }

  /** An event of a server, reported once. */
  countLost(event: LagIdentity & { readonly count: number }): void {
    const key = JSON.stringify(toLabels(event));
    this.lost.set(key, (this.lost.get(key) ?? 0) + event.count);
  }

  /**
   * Adds what is lost to the counter. A series is shown with 0 first, also if its loss came with the start of the app:
   * `increase()` needs two values.
   */
  async collectLost(counter: Counter<keyof LagLabels>, gauges: LagGauges): Promise<void> {
    await this.collect(gauges);
    for (const load of [...this.subscribed.values()].flat()) {
      const labels = toLabels(load);
      const key = JSON.stringify(labels);
      const count = this.shown.has(key) ? (this.lost.get(key) ?? 0) : 0;
      counter.inc(labels, count);
      if (count > 0) this.lost.delete(key);
      this.shown.add(key);
    }
  }

  private async read(gauges: LagGauges): Promise<void> {
    this.findSubscriptions();
    const { source } = this;
    if (source === undefined || this.subscribed.size === 0) {
      // Nothing asks the port, so nothing is known about it.
      reset(gauges);
      gauges.monitoringUp.remove();
      return;
    }
    const requests = [...this.subscribed].flatMap(([server, loads]) =>
      loads.map(async (load) => ({ server, lag: await source.of(load.subject, load) })),
    );
    // On JetStream the servers of one stream may be away: the others still have their series.
    const results = await Promise.allSettled(requests);
    reset(gauges);
    for (const result of results) {
      if (result.status === 'rejected' || result.value.lag === undefined) continue;
      const { server, lag } = result.value;
      setGauges(gauges, lag);
      server.lagSeen(lag);
    }
    gauges.monitoringUp.set(results.every(({ status }) => status === 'fulfilled') ? 1 : 0);
  }

  private findSubscriptions(): void {
    for (const server of this.servers) {
      const loads = server.load();
      if (loads.length > 0) this.subscribed.set(server, loads);
    }
  }
}

type LagGauges = Pick<MetricSet, 'lag' | 'unacked' | 'lost' | 'offline' | 'monitoringUp'>;

function reset({ lag, unacked, lost, offline }: LagGauges): void {
  for (const gauge of [lag, unacked, lost, offline]) gauge.reset();
}

function setGauges(gauges: LagGauges, lag: SubscriptionLag): void {
  const labels = toLabels(lag);
  gauges.lag.set(labels, lag.total);
  gauges.unacked.set(labels, lag.unacked);
  gauges.lost.set(labels, lag.lost);
  gauges.offline.set(labels, lag.isOffline ? 1 : 0);
}

/** What tells one subscription from another; a client id would make a series of its own at each start. */
interface LagIdentity {
  readonly subject: string;
  readonly queueGroup?: string | undefined;
  readonly durableName?: string | undefined;
}

type LagLabels = ReturnType<typeof toLabels>;

function toLabels({ subject, queueGroup = '', durableName = '' }: LagIdentity) {
  return { subject, queue_group: queueGroup, durable: durableName };
}
