import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import { StanError } from '../../core/errors/base.js';
import { errorText } from '../../core/errors/describe.js';
import { MonitoringError } from '../../core/errors/stores-and-tools.js';
import { covers } from '../../core/options/subject-patterns.js';
import type {
  ChannelInfo,
  ChannelSource,
  ConsumerDetails,
  SubscriptionDetails,
} from '../../core/reports/channel-info.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import { nsPerMs } from '../../core/util/clock.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { getAckFloor, getLastAckTime, getLastDelivered } from './ack-floor.js';
import { estimateUnsentSinceMs, getDroppedBeforeMs } from './streams/retention-limits.js';
import { hasDelayedEvents, isScheduleStream } from './streams/delayed-subjects.js';
import { getServerTimeMs, holds, isMissing, JetStreamApiError, unlessMissing } from './connection/jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StreamInfo } from './connection/jetstream-api.js';
import { copiedChannelKey, stageKey, toStreamName } from './streams/jetstream-streams.js';
import { consumerMetadata, getConsumerOwner } from './reading/service-consumer.js';

const hourMs = 3_600_000;
/** Source: nats-server 2.15.2 server/jetstream_api.go (isValidName). */
const legalStreamName = /^[^\s.*>/\\]{1,255}$/;

/** Added to the ack wait when deciding whether a client without pull requests is still working. */
const graceMs = 1_000;

/** The naks of two commands that run at the same time cause one redelivery, since both arrive before it. */
const nakDelayMs = 250;

/**
 * Presents streams and consumers as STAN-like channels and subscriptions. In a stream with several subjects, each
 * subject with a consumer is a channel, with the counts of the whole stream.
 */
export class JetStreamChannels implements ChannelSource {
  constructor(
    private readonly api: JetStreamApi,
    private readonly servers: readonly string[],
  ) {}

  channel(subject: string, onUnavailable?: (what: string) => void): Promise<ChannelInfo | undefined> {
    return this.withMonitoringError(() => this.find(subject, onUnavailable));
  }

  view(name: string, onUnavailable?: (what: string) => void): Promise<ChannelInfo | undefined> {
    return this.withMonitoringError(async () => {
      // Both the subject and the stream's name may contain an "@".
      for (let at = name.indexOf('@'); at >= 0; at = name.indexOf('@', at + 1)) {
        const streamName = name.slice(at + 1);
        if (!legalStreamName.test(streamName)) continue;
        const stream = await unlessMissing(this.api.streamInfo(streamName));
        const channels = stream === undefined ? [] : await this.listChannels(stream, onUnavailable);
        const view = channels.find(({ subject, isView }) => isView === true && subject === name);
        if (view !== undefined) return view;
      }
      return undefined;
    });
  }

  async *channels(onUnavailable?: (what: string) => void): AsyncGenerator<ChannelInfo, void, undefined> {
    const unavailable: string[] = [];
    const listed = new Set<string>();
    const report = onUnavailable ?? ((what: string) => void unavailable.push(what));
    const pages = this.api.listStreams();
    for (;;) {
      const { value: page } = await this.withMonitoringError(() => pages.next());
      if (page === undefined) break;
      for (const name of page.missing) report(`the stream "${name}"`);
      // Each stream needs a request of its own, so one page of them runs in parallel.
      const found = await this.withMonitoringError(() =>
        Promise.all(page.items.map((stream) => this.listChannels(stream, report))),
      );
      for (const { subject } of found.flat()) listed.add(subject);
      yield* found.flat();
    }
    yield* await this.unreadDeadLetters(listed, report);
    if (unavailable.length > 0)
      await this.withMonitoringError(() => Promise.reject(toUnavailableError(unavailable.join(', '))));
  }

  /**
   * In a stream with many subjects, a dead-letter subject has no consumer that would reveal it. Its replay subject has
   * one.
   */
  private async unreadDeadLetters(
    listed: ReadonlySet<string>,
    onUnavailable: (what: string) => void,
  ): Promise<readonly ChannelInfo[]> {
    const subjects = [...listed].flatMap((subject) => replayedSubject(subject) ?? []);
    const unlisted = subjects.filter((subject) => !listed.has(subject));
    const found = await inParallel(unlisted, 32, (subject) =>
      this.withMonitoringError(() => this.find(subject, onUnavailable)),
    );
    return found.flatMap((channel) => (channel === undefined ? [] : { ...channel, subscriptions: [] }));
  }

  pauseService(subject: string, service: string, until: Date | undefined): Promise<number> {
    return this.withEachConsumer(subject, service, (stream, consumer) => {
      const skewMs = getServerTimeMs(consumer) - Date.now();
      return this.api.pauseConsumer(
        stream,
        consumer.name,
        until === undefined ? undefined : new Date(until.getTime() + skewMs),
      );
    });
  }

  async redeliver(subscription: SubscriptionDetails, sequence: number): Promise<boolean> {
    let isSent = false;
    await this.withEachConsumer(subscription.subject, getServiceName(subscription), async (stream, consumer) => {
      const { consumer_seq: deliveries } = consumer.delivered;
      if (consumer.name !== subscription.readers[0]?.inbox || deliveries !== subscription.deliveries) return;
      // The server finds the event by its sequence, and accepts the number of any delivery above the ack floor.
      // Source: nats-server 2.15.2 server/consumer.go (processNak).
      const ackSubject = `$JS.ACK.${stream}.${consumer.name}.1.${sequence}.${deliveries}.0.0`;
      await this.api.send(ackSubject, `-NAK {"delay":${nakDelayMs * nsPerMs}}`, 'a nak');
      isSent = true;
    });
    return isSent;
  }

  async removeConsumer({ stream, name }: ConsumerDetails): Promise<void> {
    await this.withMonitoringError(() => unlessMissing(this.api.deleteConsumer(stream, name)));
  }

  private async find(subject: string, onUnavailable?: (what: string) => void): Promise<ChannelInfo | undefined> {
    const stream = await this.findStream(subject);
    if (stream === undefined) return undefined;
    const consumers = (await this.listConsumers(stream, onUnavailable)).filter((consumer) =>
      holds({ subjects: getFilterSubjects(consumer, stream) }, subject),
    );
    // A wildcard stream matches any subject that fits, including a mistyped one.
    const isNamed = getSubjects(stream).includes(subject);
    if (!isNamed && consumers.length === 0 && !(await this.api.hasEvents(stream.config.name, subject)))
      return undefined;
    return toChannelInfo(subject, stream, consumers);
  }

  private withEachConsumer(
    subject: string,
    service: string,
    work: (stream: string, consumer: ConsumerInfo) => Promise<unknown>,
  ): Promise<number> {
    return this.withMonitoringError(async () => {
      const stream = await this.findStream(subject);
      if (stream === undefined) return 0;
      const unavailable: string[] = [];
      const consumers = await this.listConsumers(stream, (what) => unavailable.push(what));
      const matching = consumers.filter(
        (consumer) =>
          getFilterSubjects(consumer, stream).includes(subject) &&
          getServiceName(toSubscription(subject, consumer, 0)) === service,
      );
      // An unavailable consumer may belong to the service.
      if (matching.length === 0 && unavailable.length > 0) throw toUnavailableError(unavailable.join(', '));
      for (const consumer of matching) await work(stream.config.name, consumer);
      return matching.length;
    });
  }

  /**
   * While a channel is being copied from STAN, its stream listens to the copier's subjects instead of the channel's.
   */
  private async findStream(subject: string): Promise<StreamInfo | undefined> {
    const stream = await this.api.findStream(subject);
    if (stream !== undefined) return stream;
    const copy = await unlessMissing(this.api.streamInfo(toStreamName(subject)));
    return copy !== undefined && getSubjects(copy).includes(subject) ? copy : undefined;
  }

  private async listChannels(stream: StreamInfo, onUnavailable?: (what: string) => void): Promise<ChannelInfo[]> {
    // Its consumers feed other streams, and are not services.
    if (isScheduleStream(stream.config)) return [];
    const consumers = await this.listConsumers(stream, onUnavailable);
    const subjects = getSubjects(stream);
    const literal = subjects.filter((subject) => !/[*>]/.test(subject));
    const read = consumers.flatMap((consumer) => getFilterSubjects(consumer, stream));
    const named = [...literal, ...read, ...(subjects.length === 0 ? [everything] : [])];
    // Without consumers, the stream's own patterns are listed, except for NATS buckets and schedules.
    const all = new Set(named.length > 0 ? named : subjects.filter((subject) => !/^[$_]/.test(subject)));
    return [...all].map((subject) =>
      toChannelInfo(
        subject,
        stream,
        consumers.filter((consumer) => getFilterSubjects(consumer, stream).includes(subject)),
      ),
    );
  }

  /** Rejects if a consumer is unavailable, unless `onUnavailable` is given. */
  private async listConsumers(
    { config: { name }, state }: StreamInfo,
    onUnavailable: (what: string) => void = (what) => {
      throw toUnavailableError(what);
    },
  ): Promise<ConsumerInfo[]> {
    if (state.consumer_count === 0) return [];
    const found: ConsumerInfo[] = [];
    try {
      for await (const { items, missing } of this.api.listConsumers(name)) {
        found.push(...items);
        for (const one of missing) onUnavailable(`the consumer "${one}" of the stream "${name}"`);
      }
    } catch (error) {
      // Its stream has just been deleted.
      if (!isMissing(error)) throw error;
    }
    // Consumers that only serve as locks of the commands are not readers.
    return found.filter(({ config }) => config.metadata?.[consumerMetadata.lock] === undefined);
  }

  private async withMonitoringError<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (cause) {
      if (cause instanceof StanError) throw cause;
      const reason = errorText(cause);
      throw new MonitoringError(this.servers.join(','), reason, { cause, asked: 'JetStream' });
    }
  }
}

/**
 * The subjects of a stream's events. While a STAN channel is being copied, the stream listens to the copier's subjects
 * instead.
 */
function getSubjects({ config }: StreamInfo): readonly string[] {
  const channel = config.metadata?.[copiedChannelKey];
  return channel === undefined || holds(config, channel) ? (config.subjects ?? []) : [channel];
}

/** Matches all subjects; used if a consumer has no filter. */
const everything = '>';

/** The subjects that a consumer reads; consumers of other programs may have several, or patterns. */
function getFilterSubjects({ config }: ConsumerInfo, stream: StreamInfo): readonly string[] {
  const { filter_subject: filter = '', filter_subjects: filters = [] } = config as Partial<typeof config>;
  if (filters.length > 0) return filters;
  if (filter !== '') return [filter];
  const subjects = getSubjects(stream);
  return subjects.length === 1 ? subjects : [everything];
}

function toUnavailableError(what: string): JetStreamApiError {
  return new JetStreamApiError(`no server that has ${what} is available`, 503);
}

function toChannelInfo(subject: string, stream: StreamInfo, consumers: readonly ConsumerInfo[]): ChannelInfo {
  const { state, config } = stream;
  const subjects = getSubjects(stream);
  const isOnlyOne = subjects.length === 1 && subjects[0] === subject;
  // Nothing can be published to this stream under that name: it is a mirror, or the name stands for several subjects.
  const isView = !holds({ subjects }, subject);
  const name = isView ? `${subject}@${config.name}` : subject;
  return {
    subject: name,
    ...(isView && { isView }),
    ...(!isOnlyOne && { isShared: true }),
    stream: config.name,
    events: state.messages,
    bytes: state.bytes,
    firstSequence: state.first_seq,
    lastSequence: state.last_seq,
    ...(state.last_ts !== undefined && { lastStoredAt: state.last_ts }),
    // In a stream with several subjects, a missing sequence may belong to another subject: lost events are unknown there.
    subscriptions: consumers.map((consumer) => {
      const read = getFilterSubjects(consumer, stream);
      const pattern = read.includes(subject) ? undefined : read.find((one) => covers(one, subject));
      const isAtLimit = estimateUnsentSinceMs(stream, consumer) <= getDroppedBeforeMs(stream);
      const dropped = isOnlyOne && isAtLimit ? state.first_seq - 1 : 0;
      const isForeign = getConsumerOwner(consumer).clientId === undefined;
      const details = { stream: config.name, name: consumer.name, subjects: read, isForeign };
      const info = { ...toSubscription(name, consumer, dropped), consumer: details };
      return pattern === undefined ? info : { ...info, pattern };
    }),
    limits: {
      maxEvents: Math.max(0, config.max_msgs ?? 0),
      maxBytes: Math.max(0, config.max_bytes ?? 0),
      maxAgeMs: (config.max_age ?? 0) / nsPerMs,
    },
    ...estimateGrowth(stream),
    ...(config.storage === 'memory' && { isInMemory: true }),
    ...(hasDelayedEvents(config) && { hasDelayedEvents: true }),
    ...(config.discard === 'new' && { rejectsWhenFull: true }),
    ...(config.retention === 'interest' && { hasInterestRetention: true }),
    ...(stream.cluster?.name !== undefined && { replicas: config.num_replicas ?? 1 }),
  };
}

/** Extrapolating to a day needs at least an hour of events. */
function estimateGrowth(stream: StreamInfo): { readonly bytesPerDay?: number } {
  const { bytes, messages, first_ts: first = '' } = stream.state;
  const hours = (getServerTimeMs(stream) - Date.parse(first)) / hourMs;
  return messages > 0 && hours >= 1 ? { bytesPerDay: Math.round((bytes / hours) * 24) } : {};
}

function toSubscription(subject: string, consumer: ConsumerInfo, dropped: number): SubscriptionDetails {
  const { config, num_pending: behind, num_ack_pending: unacked, paused = false } = consumer;
  const { max_ack_pending: maxInFlight, ack_wait: ackWait } = config;
  const { queueGroup, durableName, clientId } = getConsumerOwner(consumer);
  const isOffline = !hasActiveReader(consumer);
  const lastSent = getLastDelivered(consumer);
  return {
    subject,
    ...(queueGroup !== undefined && { queueGroup }),
    ...(durableName !== undefined && { durableName }),
    ...(queueGroup === undefined && clientId !== undefined && { clientId }),
    members: isOffline ? 0 : 1,
    isOffline,
    behind,
    unacked,
    total: behind + unacked,
    lost: Math.max(0, dropped - lastSent),
    lastSent,
    isDurable: durableName !== undefined,
    handledUpTo: getAckFloor(consumer) ?? 0,
    isStalled: !isOffline && maxInFlight > 0 && unacked >= maxInFlight,
    sinceAckMs: getServerTimeMs(consumer) - Date.parse(getLastAckTime(consumer) ?? consumer.created),
    acksTimedForMs: getServerTimeMs(consumer) - Date.parse(getAcksTimedSince(consumer)),
    redelivered: consumer.num_redelivered ?? 0,
    deliveries: consumer.delivered.consumer_seq,
    ...getStart(consumer),
    readers: [
      {
        clientId: clientId ?? '',
        inbox: consumer.name,
        isOffline,
        maxInFlight,
        ackWaitMs: ackWait / nsPerMs,
        lastSent,
        unacked,
      },
    ],
    ...(paused && config.pause_until !== undefined && { pausedUntil: config.pause_until }),
  };
}

/**
 * A restarted replica dates the deliveries and acks of its log to its start, before it can become the leader. Servers
 * without `leader_since`, such as 2.10, only show the last delivery, whose time an in-progress ack also renews.
 * Source: nats-server 2.15.2 server/jetstream_cluster.go (applyConsumerEntries), server/consumer.go (progressUpdate).
 */
function getAcksTimedSince(consumer: ConsumerInfo): string {
  const { cluster, created, delivered } = consumer;
  if (cluster?.replicas === undefined) return created;
  return cluster.leader_since ?? delivered.last_active ?? getLastAckTime(consumer) ?? created;
}

/** Unknown for a consumer that continues a deleted or migrated one, which got the earlier events. */
function getStart({ config, created }: ConsumerInfo): Pick<SubscriptionDetails, 'startedAt'> {
  const { deliver_policy: policy, opt_start_seq: sequence, opt_start_time: time, metadata = {} } = config;
  if (consumerMetadata.after in metadata || stageKey in metadata) return {};
  if (policy === 'all') return { startedAt: { sequence: 1 } };
  if (policy === 'new') return { startedAt: { timeMs: Date.parse(created) } };
  if (policy === 'by_start_time' && time !== undefined) return { startedAt: { timeMs: Date.parse(time) } };
  return policy === 'by_start_sequence' && sequence !== undefined ? { startedAt: { sequence } } : {};
}

/**
 * Whether a client reads from a consumer: it has open pull requests, a push subscription, or unacked messages within
 * their ack wait.
 */
function hasActiveReader({ num_waiting: waiting, push_bound: isPushed = false, ...info }: ConsumerInfo): boolean {
  if (waiting > 0 || isPushed) return true;
  const { num_ack_pending: unacked, delivered, config } = info;
  if (unacked === 0 || delivered.last_active === undefined) return false;
  return getServerTimeMs(info) - Date.parse(delivered.last_active) < config.ack_wait / nsPerMs + graceMs;
}
