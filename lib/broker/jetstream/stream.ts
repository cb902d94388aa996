import { covers, overlaps } from '../../core/options/subject-patterns.js';
import { nsPerMs } from '../../core/util/clock.js';
import type { Clock, ClockTimer } from '../clock/clock.js';
import { VirtualClock } from '../clock/virtual-clock.js';
import { Consumer } from './consumer.js';
import type { ConsumerHost } from './consumer.js';
import { resolveConsumerConfig, getFilters } from './consumer-config.js';
import type { ConsumerConfig } from './consumer-config.js';
import { changeHeaders, getHeader, noHeaders } from './headers.js';
import type { HeaderBlock } from './headers.js';
import { MessageLog } from './message-log.js';
import type { StoredMessage } from './message-log.js';
import { checkExpected, checkHeaders, checkCapacity, parseDueMs, headerNames, parseTtlMs } from './publish-checks.js';
import type { IncomingMessage } from './publish-checks.js';
import { consumerNotFound, RequestError } from './request-error.js';
import { checkStreamUpdate } from './stream-config.js';
import type { SourceConfig, StreamConfig } from './stream-config.js';
import { StreamSources, invalidTransform } from './stream-sources.js';
import { SubjectTransform } from './subject-transform.js';

export type StreamHost = Omit<ConsumerHost, 'stream' | 'log' | 'onAcked' | 'onInactive'> & {
  findStream(name: string): Stream | undefined;
  /** Lets every stream copy new messages from its sources. */
  copyAll(): void;
  onStored(message: StoredMessage, publisher: string): void;
  onAcked(consumer: Consumer, message: StoredMessage): void;
};

/** The result of a publish. */
export interface Receipt {
  readonly sequence: number;
  readonly isDuplicate: boolean;
}

const purgeWord = 'purge';

/** A stream in memory with its consumers. Source: nats-server 2.15.2 server/stream.go. */
export class Stream {
  readonly created: string;
  readonly consumers = new Map<string, Consumer>();
  private readonly log: MessageLog;
  /** The ids of the duplicate window, the oldest first. */
  private readonly ids = new Map<string, { readonly sequence: number; readonly atMs: number }>();
  private lastId = '';
  private readonly sources: StreamSources;
  private transform: SubjectTransform | undefined;
  /** The pending schedule of each subject. */
  private readonly schedules = new Map<string, { readonly sequence: number; readonly dueMs: number }>();
  /** The expiry times of messages with a TTL, by sequence. */
  private readonly expiring = new Map<number, number>();
  private timer: ClockTimer | undefined;
  private isStopped = false;

  constructor(
    public config: StreamConfig,
    private readonly host: StreamHost,
  ) {
    this.created = new Date(host.clock.nowMs()).toISOString();
    this.log = new MessageLog(config.first_seq ?? 1);
    this.sources = new StreamSources(
      (name) => host.findStream(name),
      (message, subject, source) => this.storeCopy(message, subject, source),
    );
    this.configure();
  }

  get name(): string {
    return this.config.name;
  }

  /** The `STREAM.INFO` response; with a filter, it includes the message count of each matching subject. */
  info(subjectsFilter?: string): object {
    const { mirror, sources = [] } = this.config;
    const describeSource = ({ name, filter_subject, subject_transforms }: SourceConfig): object => ({
      name,
      ...(filter_subject !== undefined && { filter_subject }),
      ...(subject_transforms !== undefined && { subject_transforms }),
      lag: 0,
      active: 0,
    });
    const subjects = this.log.subjects();
    const shown = subjects.filter(([subject]) => subjectsFilter !== undefined && covers(subjectsFilter, subject));
    return {
      config: this.config,
      created: this.created,
      total: shown.length,
      ts: new Date(this.nowMs()).toISOString(),
      state: {
        ...this.state,
        num_subjects: subjects.length,
        ...(shown.length > 0 && { subjects: Object.fromEntries(shown) }),
      },
      ...(mirror !== undefined && { mirror: describeSource(mirror) }),
      ...(sources.length > 0 && { sources: sources.map(describeSource) }),
    };
  }

  get state(): { readonly messages: number; readonly bytes: number; readonly [name: string]: unknown } {
    const { log } = this;
    const { count: messages, bytes, lastSequence: last } = log;
    const [firstMessage] = log.from(0);
    const first = last === 0 ? 0 : log.firstSequence;
    return {
      messages,
      bytes,
      first_seq: first,
      first_ts: formatTimestamp(firstMessage),
      last_seq: last,
      last_ts: formatTimestamp(log.get(last)),
      ...(last - first + 1 > messages && messages > 0 && { num_deleted: last - first + 1 - messages }),
      consumer_count: this.consumers.size,
    };
  }

  /** After a restart of the server. */
  resume(): void {
    this.isStopped = false;
    for (const consumer of this.consumers.values()) consumer.resume();
    this.removeOld();
    this.copy();
  }

  suspend(): void {
    this.isStopped = true;
    this.timer?.cancel();
    for (const consumer of this.consumers.values()) consumer.suspend();
  }

  /** The stream was deleted, with all its consumers. */
  end(): void {
    this.suspend();
    for (const consumer of this.consumers.values()) consumer.end();
  }

  /** @throws RequestError */
  update(next: StreamConfig): void {
    checkStreamUpdate(this.config, next);
    this.config = next;
    this.configure();
    this.enforceLimits();
    this.removeOld();
    this.copy();
  }

  /**
   * Stores an event that a client has published.
   * @throws RequestError
   */
  publish(incoming: IncomingMessage): Receipt {
    const { headers } = incoming;
    const id = getHeader(headers, headerNames.id);
    checkHeaders(incoming, this.config);
    const known = id === undefined ? undefined : this.knownId(id);
    if (known !== undefined) return { sequence: known, isDuplicate: true };
    const subject = this.transform?.apply(incoming.subject) ?? incoming.subject;
    checkExpected(headers, {
      name: this.name,
      lastSequence: this.log.lastSequence,
      lastId: this.lastId,
      getLastOnSubject: (other = subject) => this.last(other)?.sequence ?? 0,
    });
    const sequence = this.store({ ...incoming, subject, headers: this.convertSchedule(headers) }, id);
    // A schedule that is already due must not wait for a virtual clock to advance.
    if ((this.schedules.get(subject)?.dueMs ?? Infinity) <= this.nowMs()) this.removeOld();
    return { sequence, isDuplicate: false };
  }

  /** Notifies consumers and sourcing streams of new messages. */
  notify(): void {
    for (const consumer of this.consumers.values()) consumer.deliver();
    this.host.copyAll();
  }

  /** Copies new messages from the sources. Returns whether there were any. */
  copy(): boolean {
    const isNew = this.sources.copy();
    if (isNew) this.notify();
    return isNew;
  }

  get(sequence: number): StoredMessage | undefined {
    return this.log.get(sequence);
  }

  messagesFrom(sequence: number): Iterable<StoredMessage> {
    return this.log.from(sequence);
  }

  /** The first matching message at or after a sequence. */
  next(sequence: number, subject: string): StoredMessage | undefined {
    for (const message of this.log.from(sequence)) if (covers(subject, message.subject)) return message;
    return undefined;
  }

  /** The first sequence that is not older than a time. */
  firstSince(ms: number): number {
    return this.log.firstSince(ms);
  }

  last(subject: string): StoredMessage | undefined {
    return this.log.last((message) => covers(subject, message.subject));
  }

  /** Returns false if there is no such message. */
  remove(sequence: number): boolean {
    const message = this.log.remove(sequence);
    if (message === undefined) return false;
    this.expiring.delete(sequence);
    if (this.schedules.get(message.subject)?.sequence === sequence) this.schedules.delete(message.subject);
    for (const consumer of this.consumers.values()) consumer.removed(message);
    return true;
  }

  /** Returns the number of purged messages. */
  purge({ filter = '>', seq: before = Infinity, keep = 0 }: PurgeRequest): number {
    const matching = [...this.log.from(0)].filter(
      ({ subject, sequence }) => covers(filter, subject) && sequence < before,
    );
    const purged = matching.slice(0, Math.max(0, matching.length - keep));
    for (const { sequence } of purged) this.remove(sequence);
    this.schedule();
    return purged.length;
  }

  /**
   * Creates or updates a consumer.
   * @throws RequestError
   */
  put(given: Partial<ConsumerConfig>, name: string, action: string): Consumer {
    const config = resolveConsumerConfig(given, name, this.config);
    const known = this.consumers.get(name);
    if (known === undefined && action === 'update') throw new RequestError(400, 10_149, 'consumer does not exist');
    this.checkWorkQueue(config);
    if (known !== undefined) {
      if (action === 'create' && !isSame(known.config, config))
        throw new RequestError(400, 10_148, 'consumer already exists');
      known.update(config);
      return known;
    }
    const { max_consumers: maxCount } = this.config;
    if (maxCount > 0 && this.consumers.size >= maxCount)
      throw new RequestError(400, 10_026, 'maximum consumers limit reached');
    const consumer = new Consumer(config, {
      ...this.host,
      stream: this.name,
      log: this.log,
      onAcked: (acked, message) => this.acked(acked, message),
      onInactive: (unused) => {
        this.removeConsumer(unused.name);
      },
    });
    this.consumers.set(name, consumer);
    if (config.ack_policy === 'flow_control') this.host.copyAll();
    return consumer;
  }

  /** @throws RequestError if there is none */
  consumer(name: string): Consumer {
    const consumer = this.consumers.get(name);
    if (consumer === undefined) throw consumerNotFound();
    return consumer;
  }

  /** @throws RequestError if there is none */
  removeConsumer(name: string): void {
    this.consumer(name).end();
    this.consumers.delete(name);
    // Messages may have lost their last interested consumer.
    if (this.config.retention === 'interest')
      for (const message of [...this.log.from(0)]) if (!this.isNeeded(message)) this.remove(message.sequence);
  }

  private nowMs(): number {
    return this.host.clock.nowMs();
  }

  /** Stores the due time on the broker's clock, since clients compare it with the `ts` of API responses. */
  private convertSchedule(headers: HeaderBlock): HeaderBlock {
    if (getHeader(headers, headerNames.schedule) === undefined) return headers;
    const dueMs = parseDueMs(headers);
    const brokerMs = toBrokerTime(dueMs, this.host.clock);
    if (brokerMs === dueMs) return headers;
    const schedule = `@at ${new Date(brokerMs).toISOString()}`;
    return changeHeaders(headers, (name) => name === headerNames.schedule, { [headerNames.schedule]: schedule });
  }

  private configure(): void {
    const { subject_transform: transform } = this.config;
    this.transform = transform === undefined ? undefined : new SubjectTransform(transform, invalidTransform);
    this.sources.configure(this.config);
  }

  /** The sequence of an event with the same id, if it is in the duplicate window. */
  private knownId(id: string): number | undefined {
    const oldestMs = this.nowMs() - this.config.duplicate_window / nsPerMs;
    for (const [known, { atMs }] of this.ids) {
      if (atMs > oldestMs) break;
      this.ids.delete(known);
    }
    return this.ids.get(id)?.sequence;
  }

  private store(incoming: IncomingMessage, id: string | undefined): number {
    const { subject, headers, data } = incoming;
    const ttl = getHeader(headers, headerNames.ttl);
    const expiresMs = ttl === undefined ? undefined : this.nowMs() + parseTtlMs(ttl);
    checkCapacity(incoming, { config: this.config, log: this.log });
    const sequence = this.log.lastSequence + 1;
    if (id !== undefined) {
      this.ids.set(id, { sequence, atMs: this.nowMs() });
      this.lastId = id;
    }
    const message = { sequence, subject, headers, data, timeNs: this.host.clock.nowNs(), expiresMs };
    if (this.config.retention === 'interest' && ![...this.consumers.values()].some((one) => one.wants(message))) {
      this.log.skip();
      return sequence;
    }
    this.append(message, incoming.publisher);
    return sequence;
  }

  private append(message: StoredMessage, publisher: string): void {
    const { subject, headers, sequence, expiresMs } = message;
    this.log.append(message);
    if (expiresMs !== undefined) this.expiring.set(sequence, expiresMs);
    for (const consumer of this.consumers.values()) consumer.stored(message);
    const isSchedule =
      this.config.allow_msg_schedules === true && getHeader(headers, headerNames.schedule) !== undefined;
    const rollup = isSchedule ? 'sub' : getHeader(headers, headerNames.rollup);
    if (rollup !== undefined) this.purge({ keep: 1, ...(rollup === 'sub' && { filter: subject }) });
    if (isSchedule) this.schedules.set(subject, { sequence, dueMs: parseDueMs(headers) });
    this.enforceLimits(subject);
    this.schedule();
    this.host.onStored(message, publisher);
  }

  private enforceLimits(subject?: string): void {
    const { max_msgs: maxCount, max_bytes: maxBytes, max_msgs_per_subject: perSubject } = this.config;
    const { log } = this;
    if (perSubject > 0) {
      for (const one of subject === undefined ? log.subjects().map(([name]) => name) : [subject]) {
        const sequences = [...log.getSequences(one)];
        for (const sequence of sequences.slice(0, Math.max(0, sequences.length - perSubject))) this.remove(sequence);
      }
    }
    while ((maxCount > 0 && log.count > maxCount) || (maxBytes > 0 && log.bytes > maxBytes && log.count > 0))
      this.remove(log.firstSequence);
  }

  private isNeeded(message: StoredMessage): boolean {
    return [...this.consumers.values()].some((consumer) => consumer.needs(message));
  }

  private acked(consumer: Consumer, message: StoredMessage): void {
    this.host.onAcked(consumer, message);
    if (this.config.retention !== 'limits' && !this.isNeeded(message)) this.remove(message.sequence);
    if (this.sources.isBlocked) this.host.copyAll();
  }

  private checkWorkQueue(config: ConsumerConfig): void {
    if (this.config.retention !== 'workqueue') return;
    const others = [...this.consumers.values()].filter(({ name }) => name !== config.name);
    if (others.length === 0) return;
    const filters = getFilters(config);
    if (filters.length === 0)
      throw new RequestError(400, 10_099, 'multiple non-filtered consumers not allowed on workqueue stream');
    const isShared = others.some((other) => {
      const taken = getFilters(other.config);
      return taken.length === 0 || taken.some((one) => filters.some((filter) => overlaps(one, filter)));
    });
    if (isShared) throw new RequestError(400, 10_100, 'filtered consumer not unique on workqueue stream');
  }

  private storeCopy(message: StoredMessage, subject: string, { name }: SourceConfig): void {
    const { sequence, data, headers: given } = message;
    if (this.config.mirror !== undefined) {
      if (sequence > this.log.lastSequence) this.append({ ...message, subject }, '');
      return;
    }
    const isUnwanted = (header: string): boolean =>
      header === headerNames.source || header.startsWith('Nats-Expected-');
    const origin = `${name} ${sequence} > > ${message.subject}`;
    const headers = changeHeaders(given, isUnwanted, { [headerNames.source]: origin });
    const id = getHeader(headers, headerNames.id);
    if (id !== undefined && this.knownId(id) !== undefined) return;
    this.store({ subject, headers, data, publisher: '' }, id);
  }

  /** Sets the timer for the next expiry or schedule. */
  private schedule(): void {
    this.timer?.cancel();
    this.timer = undefined;
    const dueMs = Math.min(this.nextExpiryMs(), ...[...this.schedules.values()].map((one) => one.dueMs));
    if (dueMs === Infinity || this.isStopped) return;
    this.timer = this.host.clock.after(dueMs - this.nowMs(), () => this.removeOld());
  }

  private nextExpiryMs(): number {
    const { max_age: ageNs } = this.config;
    let nextMs = Math.min(Infinity, ...this.expiring.values());
    if (ageNs === 0) return nextMs;
    for (const { expiresMs, timeNs } of this.log.from(0)) {
      if (expiresMs === Infinity) continue;
      nextMs = Math.min(nextMs, toMs(timeNs) + ageNs / nsPerMs);
      break;
    }
    return nextMs;
  }

  /** Fires due schedules and removes expired messages. */
  private removeOld(): void {
    const nowMs = this.nowMs();
    for (const [subject, { dueMs, sequence }] of [...this.schedules].sort(
      ([, one], [, other]) => one.sequence - other.sequence,
    ))
      if (dueMs <= nowMs) this.publishScheduled(subject, sequence);
    for (const [sequence, expiresMs] of this.expiring) if (expiresMs <= nowMs) this.expire(sequence);
    const { max_age: ageNs } = this.config;
    for (const { sequence, expiresMs, timeNs } of ageNs === 0 ? [] : this.log.from(0)) {
      if (expiresMs === Infinity) continue;
      if (toMs(timeNs) + ageNs / nsPerMs > nowMs) break;
      this.expire(sequence);
    }
    this.schedule();
  }

  /** A subject's last message leaves a delete marker, if the stream is configured for them. */
  private expire(sequence: number): void {
    const message = this.log.get(sequence);
    const { subject_delete_marker_ttl: markerNs = 0 } = this.config;
    const isLast = message !== undefined && this.log.getSequences(message.subject).size === 1;
    if (markerNs === 0 || !isLast || getHeader(message.headers, headerNames.marker) !== undefined) {
      this.remove(sequence);
      return;
    }
    const headers = changeHeaders(noHeaders, () => false, {
      [headerNames.marker]: 'MaxAge',
      [headerNames.ttl]: `${markerNs / nsPerMs / 1_000}s`,
      [headerNames.rollup]: 'sub',
    });
    this.store({ subject: message.subject, headers, data: noHeaders, publisher: '' }, undefined);
    this.notify();
  }

  /** Source: nats-server 2.15.2 server/scheduler.go (getScheduledMessages). */
  private publishScheduled(subject: string, sequence: number): void {
    const message = this.log.get(sequence);
    this.remove(sequence);
    if (message === undefined) return;
    const target = getHeader(message.headers, headerNames.scheduleTarget) ?? '';
    const ttl = getHeader(message.headers, headerNames.scheduleTtl);
    const isOfSchedule = (name: string): boolean =>
      /^Nats-(Schedule|Expected-)/.test(name) ||
      name === headerNames.id ||
      name === headerNames.ttl ||
      name === headerNames.rollup;
    const headers = changeHeaders(message.headers, isOfSchedule, {
      [headerNames.scheduler]: subject,
      [headerNames.scheduleNext]: purgeWord,
      ...(ttl !== undefined && { [headerNames.ttl]: ttl }),
    });
    this.store({ subject: target, headers, data: message.data, publisher: '' }, undefined);
    this.notify();
  }
}

export interface PurgeRequest {
  readonly filter?: string;
  /** Exclusive. */
  readonly seq?: number;
  /** The number of newest messages to keep. */
  readonly keep?: number;
}

function isSame(one: ConsumerConfig, other: ConsumerConfig): boolean {
  const sorted = (config: ConsumerConfig): string => JSON.stringify(Object.entries(config).sort());
  return sorted(one) === sorted(other);
}

function toMs(timeNs: bigint): number {
  return Number(timeNs / BigInt(nsPerMs));
}

/** RFC 3339 with nanoseconds; Go's zero time if there is no message. */
export function formatTimestamp(message: StoredMessage | undefined): string {
  if (message === undefined) return '0001-01-01T00:00:00Z';
  const { timeNs } = message;
  const seconds = new Date(toMs(timeNs)).toISOString().slice(0, -'.000Z'.length);
  return `${seconds}.${String(timeNs % 1_000_000_000n).padStart(9, '0')}Z`;
}

/**
 * Converts a client's time to the broker's clock. Clients use the system clock, and a virtual clock may be far from it: an
 * event that is delayed by 15 minutes has to be due after 15 virtual minutes.
 */
function toBrokerTime(timeMs: number, clock: Clock): number {
  return clock instanceof VirtualClock ? timeMs - Date.now() + clock.nowMs() : timeMs;
}
