import type { Aggregator, Counter, Gauge, Histogram, Registry } from '@prometheus-io/client';

import type { DeliverySkippedEvent } from '../../core/delivery/delivery-event.js';
import { requestDescriptions } from '../request-series.js';
import { stateDescriptions } from '../state-series.js';
import type { StateMetric } from '../state-series.js';
import { Registrations } from './registrations.js';
import type { SelectedClient } from './select-client.js';

/**
 * The names, help texts and labels of all metrics. No label holds a client id or an event id, whose cardinality is
 * unbounded.
 */
export class MetricSet {
  readonly handled;
  readonly deferred;
  readonly handlerDuration;
  readonly deliveryWait;
  readonly handlersRunning;
  readonly deliveriesWaiting;
  readonly concurrency;
  readonly skipped;
  readonly published;
  readonly publishDuration;
  readonly publishResent;
  readonly publishPending;
  readonly publishPendingBytes;
  readonly requests;
  readonly requestDuration;
  readonly sessionUp;
  readonly sessionLost;
  readonly lag;
  readonly unacked;
  readonly lost;
  readonly lostTotal;
  readonly offline;
  readonly durablePaused;
  readonly monitoringUp;
  readonly parkedEvents;
  readonly oldestParked;
  readonly outboxEvents;
  readonly outboxOldest;
  readonly lanes;
  readonly paused;
  readonly state: Readonly<Record<StateMetric, Gauge<string> | Counter<string>>>;
  private readonly registrations: readonly Registrations[];

  constructor(
    private readonly config: MetricConfig,
    { handlers, load, lag, lost, parked, outbox, state }: Collectors,
  ) {
    this.registrations = config.registries.map((registry) => new Registrations(registry));
    this.handled = this.counter(
      'handled_total',
      'Handler runs by outcome',
      [...handlerLabels, 'outcome'],
      (counter) => {
        for (const labels of handlers()) for (const outcome of handledOutcomes) counter.inc({ ...labels, outcome }, 0);
      },
    );
    this.deferred = this.counter(
      'deferred_total',
      'Failed runs that threw a RetryLaterException',
      handlerLabels,
      (counter) => {
        for (const labels of handlers()) counter.inc(labels, 0);
      },
    );
    this.handlerDuration = this.histogram('handler_duration_seconds', 'Duration of a handler run', handlerLabels);
    this.deliveryWait = this.histogram(
      'delivery_wait_seconds',
      'Time from the arrival of a delivery to the start of its handler',
      handlerLabels,
    );
    this.skipped = this.counter(
      'deliveries_skipped_total',
      'Deliveries that were not passed to the handler, by reason',
      [...handlerLabels, 'reason'],
      (counter) => {
        for (const labels of handlers()) for (const reason of skipReasons) counter.inc({ ...labels, reason }, 0);
      },
    );
    this.published = this.counter('published_total', 'Publishes by outcome: stored or failed', ['subject', 'outcome']);
    this.publishDuration = this.histogram('publish_duration_seconds', "Time from emit() to the server's ack", [
      'subject',
    ]);
    this.publishResent = this.counter('publish_resent_total', 'Publishes that were sent again', ['subject']);
    this.requests = this.counter('requests_total', requestDescriptions.count, ['role', 'subject', 'outcome']);
    this.requestDuration = this.histogram('request_duration_seconds', requestDescriptions.duration, [
      'role',
      'subject',
    ]);
    this.sessionLost = this.counter('session_lost_total', 'Sessions that were lost; JetStream has none', ['client']);
    this.sessionUp = this.gauge(
      'session_up',
      '1 while the client is connected and every subscription is in place',
      ['client'],
      load,
      'min',
    );
    this.handlersRunning = this.gauge('handlers_running', 'Handlers currently running', handlerLabels, load, 'sum');
    this.deliveriesWaiting = this.gauge(
      'deliveries_waiting',
      'Deliveries that wait for a free slot or for their turn in a lane',
      handlerLabels,
      load,
      'sum',
    );
    this.concurrency = this.gauge('concurrency', 'Handlers that may run concurrently', handlerLabels, load, 'sum');
    this.publishPending = this.gauge('publish_pending', 'Publishes still pending', ['client'], load, 'sum');
    this.publishPendingBytes = this.gauge(
      'publish_pending_bytes',
      'Bytes of publishes still pending',
      ['client'],
      load,
      'sum',
    );
    this.lag = this.gauge(
      'lag_events',
      'Events still to be handled: not yet sent, or sent and not acked',
      lagLabels,
      lag,
      'max',
    );
    this.unacked = this.gauge('unacked_events', 'Events that were sent and are not acked', lagLabels, lag, 'max');
    // OpenMetrics drops `_total` from the name of a counter's family, which would then clash with this gauge.
    const isOpenMetrics = config.registries.some(({ contentType }) => contentType.includes('openmetrics'));
    this.lost = this.gauge(
      isOpenMetrics ? 'lost_events_current' : 'lost_events',
      "Events that the channel's limits dropped before they were sent",
      lagLabels,
      lag,
      'max',
    );
    this.lostTotal = new config.client.Counter({
      ...this.basics('lost_events_total', "Events that the channel's limits dropped before they were sent"),
      labelNames: [...lagLabels],
      collect() {
        return lost(this);
      },
      // All workers of a `node:cluster` see the same server.
      aggregator: 'max',
    });
    this.offline = this.gauge(
      'durable_offline',
      '1 while a durable has no connected member, and is not paused',
      lagLabels,
      lag,
      'max',
    );
    this.durablePaused = this.gauge('durable_paused', '1 while the subject is paused', lagLabels, lag, 'min');
    this.lanes = this.gauge('lanes', 'Lanes that hold an event or wait for a redelivery', handlerLabels, load, 'sum');
    this.paused = this.gauge('paused', 'Paused subscriptions', handlerLabels, load, 'sum');
    this.parkedEvents = this.gauge(
      'parked_events',
      'Events that wait in the event store for an earlier version',
      ['stream'],
      parked,
      'max',
    );
    this.oldestParked = this.gauge(
      'oldest_parked_seconds',
      'Age of the oldest parked event',
      ['stream'],
      parked,
      'max',
    );
    this.outboxEvents = this.gauge(
      'outbox_events',
      'Events in the outbox: waiting, refused or later',
      ['state'],
      outbox,
      'max',
    );
    this.outboxOldest = this.gauge(
      'outbox_oldest_seconds',
      'Age of the oldest waiting or refused event in the outbox',
      [],
      outbox,
      'max',
    );
    this.monitoringUp = this.gauge('monitoring_up', '1 while the monitoring port responds', [], lag, 'min');
    const { problems, backoff, lastSuccess, lastDue, skippedRuns } = stateDescriptions;
    this.state = {
      problems: this.gauge<string>('problems', problems, ['kind', 'subject'], state, 'max'),
      backoff: this.gauge<string>('backoff_events', backoff, handlerLabels, state, 'sum'),
      lastSuccess: this.gauge<string>('job_last_success_timestamp_seconds', lastSuccess, handlerLabels, state, 'max'),
      lastDue: this.gauge<string>('job_last_due_timestamp_seconds', lastDue, handlerLabels, state, 'max'),
      skippedRuns: new config.client.Counter<string>({
        ...this.basics('job_skipped_runs_total', skippedRuns),
        labelNames: [...handlerLabels],
        collect: state,
        // Every worker skips the same due times.
        aggregator: 'max',
      }),
    };
    for (const registrations of this.registrations) registrations.yieldToLaterMetrics();
  }

  /** Removes all metrics from the registries. */
  remove(): void {
    for (const registrations of this.registrations) registrations.removeAll();
  }

  /** `begin` initializes the series to 0, because `increase()` needs two samples. */
  private counter<Label extends string>(
    name: string,
    help: string,
    labelNames: readonly Label[],
    begin?: (counter: Counter<Label>) => void,
  ): Counter<Label> {
    const basics = { ...this.basics(name, help), labelNames: [...labelNames] };
    if (begin === undefined) return new this.config.client.Counter(basics);
    return new this.config.client.Counter({
      ...basics,
      collect() {
        begin(this);
      },
    });
  }

  private histogram<Label extends string>(name: string, help: string, labelNames: readonly Label[]): Histogram<Label> {
    return new this.config.client.Histogram({
      ...this.basics(name, help),
      labelNames: [...labelNames],
      buckets: [...this.config.buckets],
    });
  }

  /** `aggregator` combines the values of the workers of a `node:cluster`, which all see the same server and store. */
  private gauge<Label extends string>(
    name: string,
    help: string,
    labelNames: readonly Label[],
    collect: () => void | Promise<void>,
    aggregator: Aggregator,
  ): Gauge<Label> {
    return new this.config.client.Gauge({
      ...this.basics(name, help),
      labelNames: [...labelNames],
      collect,
      aggregator,
    });
  }

  private basics(name: string, help: string): { name: string; help: string; registers: Registry[] } {
    const full = `${this.config.prefix}${name}`;
    const registers = this.registrations.flatMap((registrations) => registrations.claim(full));
    return { name: full, help: `${help}.`, registers };
  }
}

export interface MetricConfig extends SelectedClient {
  readonly prefix: string;
  readonly buckets: readonly number[];
}

/**
 * Callbacks that run at a scrape, before the values are read. The registry collects all metrics concurrently, so each
 * gauge has to await its own callback.
 */
export interface Collectors {
  /** The handlers that are subscribed. */
  readonly handlers: () => readonly HandlerLabels[];
  readonly load: () => void;
  readonly lag: () => Promise<void>;
  readonly lost: (counter: Counter<(typeof lagLabels)[number]>) => Promise<void>;
  readonly parked: () => Promise<void>;
  readonly outbox: () => Promise<void>;
  readonly state: () => Promise<void>;
}

export type HandlerLabels = Readonly<Record<(typeof handlerLabels)[number], string>>;

const handlerLabels = ['subject', 'handler'] as const;
const lagLabels = ['subject', 'queue_group', 'durable'] as const;

const skipReasons = Object.keys({
  running: true,
  waiting: true,
  handled: true,
  expired: true,
  tooEarly: true,
  givenUp: true,
  stale: true,
  duplicate: true,
} satisfies Record<DeliverySkippedEvent['reason'], true>);

/** The values of the label `outcome` of `handled_total`. */
const handledOutcomes = [
  'acked',
  'unacked',
  'failed',
  'lost',
  'dead_lettered',
  'undecodable',
  'parked',
  'stale',
  'duplicate',
] as const;

/** One of `handledOutcomes`. */
export type HandledOutcome = (typeof handledOutcomes)[number];
