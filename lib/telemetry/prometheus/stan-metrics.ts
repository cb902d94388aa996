import type { DeliverySkippedEvent, HandlerErrorEvent } from '../../core/delivery/delivery-event.js';
import type { StanStatus } from '../../core/driver/driver.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import type { RequestListener } from '../../core/observe/metrics-hooks.js';
import type { PublishSettledEvent } from '../../core/observe/publish-observer.js';
import { assertObjectIfSet } from '../../core/options/read-options.js';
import type { StateSource } from '../../core/observe/service-state.js';
import { isDoneWithin } from '../../core/util/clock.js';
import { hideInternals } from '../../core/util/hide-internals.js';
import type { ClientStan } from '../../nest/client-stan.js';
import type { StanServerEvents } from '../../nest/listeners/event-hub.js';
import { isRealClient } from '../../nest/module/mock-client.js';
import { isRetryLater } from '../../nest/handlers/exceptions.js';
import type { ServerStan } from '../../nest/server-stan.js';
import { StanLag } from '../../stan-monitoring/index.js';
import { BoundedSubjects } from '../bounded-subjects.js';
import { countRequests } from '../request-series.js';
import { StateSeries } from '../state-series.js';
import type { StateMetric } from '../state-series.js';
import { LagCollector } from './lag-collector.js';
import { MetricSet } from './metric-set.js';
import type { HandledOutcome, HandlerLabels } from './metric-set.js';
import { getPending, getServerState, hasLoad, listProblems } from './mocks.js';
import { OutboxCollector } from './outbox-collector.js';
import { selectClient } from './select-client.js';
import type { StanMetricsOptions } from './stan-metrics-options.js';

/** How long a scrape waits for the event store. Unit: milliseconds. */
const parkedTimeoutMs = 2_000;
const defaultBuckets = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30];

/**
 * Prometheus metrics for servers and clients, in a registry of `@prometheus-io/client` or prom-client. Counters follow
 * their events, and gauges are read at each scrape. `close()` removes all metrics.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor, if the registry already has these metrics, or
 * neither package is installed
 * @publicApi
 */
export class StanMetrics {
  static {
    hideInternals(this.prototype);
  }

  private readonly set: MetricSet;
  private readonly subjects = new BoundedSubjects();
  private readonly servers: ServerStan[];
  private readonly lags: LagCollector;
  private readonly stateSources: StateSource[];
  private readonly clients: readonly ClientStan[];
  private readonly statuses = new Map<string, StanStatus>();
  private readonly undo = new DisposableStack();
  private stateInFlight: Promise<void> | undefined;
  private parkedInFlight: Promise<void> | undefined;

  constructor(options: StanMetricsOptions) {
    assertObjectIfSet(options, 'StanMetrics');
    const { server = [], client = [], lag, prefix = 'stan_', buckets = defaultBuckets } = options;
    const selected = selectClient(options.registry);
    this.servers = toArray(server).filter(hasLoad);
    this.clients = toArray(client);
    if (selected.registries.some((registry) => registry.getSingleMetric(`${prefix}handled_total`) !== undefined))
      throw new InvalidOptionError('registry', `a registry without "${prefix}handled_total"`, 'one that has it', {
        owner: 'StanMetrics',
        conflict: `already has the metric "${prefix}handled_total"; close the other StanMetrics, or use another registry or prefix`,
      });
    const lags = new LagCollector(lag, this.servers);
    this.lags = lags;
    const outbox = new OutboxCollector(options.outbox);
    const publishers = [
      ...this.clients.map(({ clientConnector }) => clientConnector),
      ...toArray(options.outbox ?? []),
    ];
    const readState = () => ({ problems: publishers.flatMap(listProblems), handlers: [] });
    const serverStates = this.servers.flatMap((one) => getServerState(one) ?? []);
    this.stateSources = [...serverStates, { readState }];
    const state = new StateSeries(this.stateSources);
    this.set = new MetricSet(
      { ...selected, prefix, buckets },
      {
        handlers: () => this.servers.flatMap((one) => one.load()).map(({ subject, handler }) => ({ subject, handler })),
        load: () => this.readLoad(),
        lag: () => lags.collect(this.set),
        lost: (counter) => lags.collectLost(counter, this.set),
        parked: () => this.collectParked(),
        outbox: () => outbox.collect(this.set),
        state: () => this.collectState(state),
      },
    );
    this.servers.forEach((one, index) => this.watchServer(one, toClientLabel('server', index)));
    this.clients.forEach((one, index) => this.watchClient(one, toClientLabel('client', index)));
    this.watchRequests([...serverStates, ...this.clients.filter(isRealClient)]);
  }

  /** Also measures the servers of other clusters, which an app connects after its providers are created. @internal */
  followOtherServers(): void {
    const subscription = getServerState(this.servers[0] ?? {})?.otherServers.subscribe((server) => {
      const { serverState } = server;
      this.watchServer(server, toClientLabel('server', this.servers.length));
      this.watchRequests([serverState]);
      this.servers.push(server);
      this.stateSources.push(serverState);
      const isStan = serverState.options.connection.driver === undefined;
      this.lags.setSource(server, isStan ? serverState.lagSource : new StanLag({ server }));
    });
    this.undo.defer(() => subscription?.unsubscribe());
  }

  /** Stops listening and takes the metrics out of the registry. Idempotent. */
  close(): void {
    this.undo.dispose();
    this.set.remove();
  }

  private watchServer(server: ServerStan, name: string): void {
    const { deferred, deliveryWait, handlerDuration } = this.set;
    const listen = <Type extends keyof StanServerEvents>(type: Type, listener: StanServerEvents[Type]): void => {
      server.on(type, listener);
      this.undo.defer(() => server.off(type, listener));
    };
    const timed = ({ waitedMs, tookMs, ...event }: Timed): void => {
      if (waitedMs !== undefined) deliveryWait.observe(toLabels(event), waitedMs / 1_000);
      if (tookMs !== undefined) handlerDuration.observe(toLabels(event), tookMs / 1_000);
    };
    listen('handled', (event) => {
      this.countHandled(event, event.isAcked ? 'acked' : 'unacked');
      timed(event);
    });
    listen('handlerError', (event) => {
      this.countHandled(event, event.next === 'lost' ? 'lost' : 'failed');
      if (event.next !== 'lost' && isRetryLater(event.error)) deferred.inc(toLabels(event));
      timed(event);
    });
    listen('deadLettered', (event) => this.countHandled(event, 'dead_lettered'));
    listen('undecodable', (event) => this.countHandled(event, 'undecodable'));
    listen('deliverySkipped', (event) => this.countSkipped(event));
    listen('parked', (event) => this.countHandled(event, 'parked'));
    listen('eventsLost', (event) => this.lags.countLost(event));
    this.watchConnection(server, name);
  }

  private watchClient(client: ClientStan, name: string): void {
    const settled = (event: PublishSettledEvent): void => this.countPublish(event);
    client.on('publishSettled', settled);
    this.undo.defer(() => client.off('publishSettled', settled));
    this.watchConnection(client, name);
  }

  private watchRequests(sources: readonly { readonly requestListeners: Set<RequestListener> }[]): void {
    const { requests, requestDuration } = this.set;
    const listener = countRequests(
      { add: (value, labels) => requests.inc(labels, value) },
      { record: (seconds, labels) => requestDuration.observe(labels, seconds) },
    );
    for (const { requestListeners } of sources) {
      requestListeners.add(listener);
      this.undo.defer(() => requestListeners.delete(listener));
    }
  }

  private watchConnection(connection: ServerStan | ClientStan, client: string): void {
    const lost = (): void => this.set.sessionLost.inc({ client });
    this.set.sessionLost.inc({ client }, 0);
    // The two have the same connection events, with the same types.
    const emitter: Pick<ServerStan, 'on' | 'off'> = connection as ServerStan;
    emitter.on('sessionLost', lost);
    const subscription = connection.status.subscribe((status) => this.statuses.set(client, status));
    this.undo.defer(() => emitter.off('sessionLost', lost));
    this.undo.defer(() => subscription.unsubscribe());
  }

  private countHandled(event: HandlerIdentity, outcome: HandledOutcome): void {
    this.set.handled.inc({ ...toLabels(event), outcome });
  }

  private countSkipped(event: DeliverySkippedEvent): void {
    const { reason } = event;
    this.set.skipped.inc({ ...toLabels(event), reason });
    // With `version` or `inbox`, being skipped is the event's final outcome.
    if (reason === 'stale' || reason === 'duplicate') this.countHandled(event, reason);
  }

  private countPublish({ subject: given, tookMs, receipt }: PublishSettledEvent): void {
    const subject = this.subjects.toLabel(given);
    const { published, publishDuration, publishResent } = this.set;
    if (receipt !== undefined) published.inc({ subject, outcome: 'stored' });
    // Initializes the series to 0, so that `increase()` shows a subject's first failure.
    published.inc({ subject, outcome: 'failed' }, receipt === undefined ? 1 : 0);
    publishDuration.observe({ subject }, tookMs / 1_000);
    publishResent.inc({ subject }, receipt === undefined ? 0 : receipt.attempts - 1);
  }

  /** All metrics of the state share one reading per scrape. */
  private collectState(state: StateSeries): Promise<void> {
    this.stateInFlight ??= Promise.resolve().then(() => {
      this.stateInFlight = undefined;
      for (const [name, series] of Object.entries(state.read())) {
        const metric = this.set.state[name as StateMetric];
        metric.reset();
        for (const { labels, value } of series) metric.inc(labels, value);
      }
    });
    return this.stateInFlight;
  }

  /** Both gauges share one query per scrape. */
  private collectParked(): Promise<void> {
    this.parkedInFlight ??= this.readParked().finally(() => (this.parkedInFlight = undefined));
    return this.parkedInFlight;
  }

  /** Never rejects, and takes at most `parkedTimeoutMs`: the other metrics must not depend on the database. */
  private async readParked(): Promise<void> {
    const { parkedEvents, oldestParked } = this.set;
    // The servers of one service count the same parked events.
    const services = this.servers.map((server) => getServerState(server)?.options.service);
    const servers = this.servers.filter(
      (_, index) => services[index] === undefined || services.indexOf(services[index]) === index,
    );
    const reading = Promise.all(servers.map((server) => server.parkedByStream())).catch(() => []);
    const found = (await isDoneWithin(parkedTimeoutMs, reading)) ? await reading : [];
    for (const gauge of [parkedEvents, oldestParked]) gauge.reset();
    const sinceMs = new Map<string, number>();
    for (const one of found.flat()) {
      parkedEvents.inc({ stream: one.stream }, one.parked);
      sinceMs.set(one.stream, Math.min(sinceMs.get(one.stream) ?? Infinity, one.sinceMs));
    }
    const now = Date.now();
    for (const [stream, since] of sinceMs) oldestParked.set({ stream }, Math.max(0, now - since) / 1_000);
  }

  private readLoad(): void {
    const { handlersRunning, deliveriesWaiting, concurrency, lanes, paused } = this.set;
    const { publishPending, publishPendingBytes, sessionUp } = this.set;
    for (const gauge of [handlersRunning, deliveriesWaiting, concurrency, lanes, paused, sessionUp]) gauge.reset();
    for (const { subject, handler, ...load } of this.servers.flatMap((server) => server.subscriptions())) {
      handlersRunning.inc({ subject, handler }, load.running);
      deliveriesWaiting.inc({ subject, handler }, load.waiting);
      concurrency.inc({ subject, handler }, load.concurrency);
      lanes.inc({ subject, handler }, load.lanes);
      paused.inc({ subject, handler }, load.state === 'running' ? 0 : 1);
    }
    this.clients.forEach((client, index) => {
      const { count, bytes } = getPending(client);
      publishPending.set({ client: toClientLabel('client', index) }, count);
      publishPendingBytes.set({ client: toClientLabel('client', index) }, bytes);
    });
    const names = [
      // The server of a service that only publishes never connects.
      ...this.servers.flatMap((server, index) =>
        getServerState(server)?.isUsed() === false ? [] : toClientLabel('server', index),
      ),
      ...this.clients.map((_, index) => toClientLabel('client', index)),
    ];
    for (const client of names) sessionUp.set({ client }, this.statuses.get(client) === 'connected' ? 1 : 0);
  }
}

type HandlerIdentity = Pick<HandlerErrorEvent, 'subject' | 'pattern' | 'handler'>;
type Timed = HandlerIdentity & Pick<HandlerErrorEvent, 'waitedMs' | 'tookMs'>;

/** Labels a wildcard handler with its pattern, since each event may have a different subject. */
function toLabels({ subject, pattern = subject, handler }: HandlerIdentity): HandlerLabels {
  return { subject: pattern, handler };
}

function toArray<T>(value: T | readonly T[]): readonly T[] {
  return Array.isArray(value) ? (value as readonly T[]) : [value as T];
}

/** Not the client id: a generated one would start a new series at each start of the process. */
function toClientLabel(role: 'server' | 'client', index: number): string {
  return index === 0 ? role : `${role}_${index + 1}`;
}
