import { parseGoDuration } from '../../core/options/durations.js';
import { covers } from '../../core/options/subject-patterns.js';
import { nsPerMs } from '../../core/util/clock.js';
import type { Clock } from '../clock/clock.js';
import { checkConsumerUpdate, getFilters } from './consumer-config.js';
import type { ConsumerConfig } from './consumer-config.js';
import { DueTimer } from './due-timer.js';
import { changeHeaders } from './headers.js';
import type { HeaderBlock } from './headers.js';
import type { MessageLog, StoredMessage } from './message-log.js';
import { getStoredSize } from './message-log.js';
import { pendingStatus, PullRequests } from './pull-requests.js';
import type { PullRequestHost } from './pull-requests.js';
import { RequestError } from './request-error.js';
import { UnackedEvents } from './unacked-events.js';
import type { FoundEvent } from './unacked-events.js';

export interface ConsumerHost {
  readonly clock: Clock;
  readonly stream: string;
  readonly log: MessageLog;
  newId(): string;
  hasListener(subject: string): boolean;
  /** Sends an event to an inbox, under its own subject. */
  deliver(delivery: Delivery): void;
  /** Sends a status message. */
  send(subject: string, headers: HeaderBlock): void;
  /** Publishes a consumer advisory. */
  advise(kind: string, details: object): void;
  onAcked(consumer: Consumer, message: StoredMessage): void;
  /** The inactive threshold has passed without a pull request. */
  onInactive(consumer: Consumer): void;
}

/** One delivery of a message to an inbox. */
export interface Delivery {
  readonly consumer: Consumer;
  readonly inbox: string;
  readonly reply: string;
  readonly message: StoredMessage;
  readonly headers: HeaderBlock;
  readonly data: Buffer;
  readonly deliveries: number;
}

const defaultThresholdMs = 5_000;

/** A position in a stream, with its deliveries and acks. Source: nats-server 2.15.2 server/consumer.go. */
export class Consumer implements PullRequestHost {
  readonly created: string;
  /** The next stream sequence to consider for delivery. */
  private nextSequence: number;
  private lastActive: string | undefined;
  private readonly unacked: UnackedEvents;
  /** With `last_per_subject`: the sequences to deliver first, and where to continue afterwards. */
  private initialBatch: { readonly sequences: number[]; readonly resumeAt: number } | undefined;
  private readonly requests: PullRequests;
  private isDelivering = false;
  private unread = 0;
  /** On the broker's clock. */
  private pausedToMs = -Infinity;
  private wasPaused = false;
  private readonly requestTimer: DueTimer;
  private readonly pauseTimer: DueTimer;
  private readonly pinTimer: DueTimer;
  private readonly inactivityTimer: DueTimer;
  private isEnded = false;

  constructor(
    public config: ConsumerConfig,
    private readonly host: ConsumerHost,
  ) {
    const { clock, log } = host;
    this.created = new Date(clock.nowMs()).toISOString();
    this.nextSequence = Math.max(this.startIn(log), log.firstSequence);
    this.unacked = new UnackedEvents(
      {
        clock,
        log,
        config: () => this.config,
        onGivenUp: (sequence, deliveries) =>
          host.advise('MAX_DELIVERIES', { consumer: this.name, stream_seq: sequence, deliveries }),
        onDue: () => this.deliver(),
      },
      this.nextSequence,
    );
    this.requests = new PullRequests(this);
    this.requestTimer = new DueTimer(clock, () => this.deliver(), 'heartbeat');
    this.pauseTimer = new DueTimer(clock, () => this.announcePause());
    this.pinTimer = new DueTimer(clock, () => this.unpin(), 'liveness');
    this.inactivityTimer = new DueTimer(clock, () => this.checkInactivity(), 'poll');
    this.countUnread();
    this.resume();
  }

  get name(): string {
    return this.config.name;
  }

  get unreadCount(): number {
    return this.unread;
  }

  get unackedCount(): number {
    return this.unacked.count;
  }

  get availableCount(): number {
    return this.unread + this.unacked.redeliveryCount;
  }

  /** The `CONSUMER.INFO` response. */
  get info(): object {
    this.requests.review(false);
    const { config, host, unacked, requests } = this;
    const leftMs = this.pausedToMs - this.nowMs();
    return {
      stream_name: host.stream,
      name: this.name,
      created: this.created,
      config,
      delivered: { ...unacked.lastSent, ...(this.lastActive !== undefined && { last_active: this.lastActive }) },
      ack_floor: unacked.ackFloor,
      num_ack_pending: unacked.count,
      num_redelivered: unacked.redeliveredCount,
      num_waiting: requests.count,
      num_pending: this.unread,
      ts: new Date(this.nowMs()).toISOString(),
      ...(leftMs > 0 && { paused: true, pause_remaining: leftMs * nsPerMs }),
      ...(config.priority_groups !== undefined && {
        priority_groups: [{ group: config.priority_groups[0], pinned_client_id: requests.pinId }],
      }),
    };
  }

  /** After a server restart: ack timers run again, and clients have to pull again. */
  resume(): void {
    this.requests.clear();
    this.isEnded = false;
    this.unacked.check();
    this.pauseTimer.set(this.isPaused() ? this.pausedToMs : undefined);
    this.inactivityTimer.set(this.nowMs() + this.thresholdMs);
  }

  /** Stops the timers until `resume()`. */
  suspend(): void {
    this.isEnded = true;
    this.unacked.suspend();
    for (const timer of [this.requestTimer, this.pauseTimer, this.pinTimer, this.inactivityTimer]) timer.cancel();
  }

  /** The consumer was deleted: ends all open pull requests. */
  end(): void {
    this.requests.endAll('409 Consumer Deleted');
    this.suspend();
  }

  /** @throws RequestError */
  update(next: ConsumerConfig): void {
    checkConsumerUpdate(this.config, next);
    const before = this.config;
    this.config = next;
    if (getFilters(before).join() !== getFilters(next).join()) this.countUnread();
    if (before.pause_until !== next.pause_until) this.pauseUntil(next.pause_until);
    this.unacked.check();
    this.deliver();
  }

  /**
   * Restarts at a stream sequence, or after the ack floor, and returns the new start. Source: nats-server 2.15.2
   * server/consumer.go (resetStartingSeq).
   * @throws RequestError
   */
  reset(wanted: number): number {
    const { deliver_policy: policy, opt_start_seq: first = 0 } = this.config;
    const invalid = (reason: string): RequestError => new RequestError(400, 10_204, `invalid reset: ${reason}`);
    if (wanted > 0 && policy === 'by_start_sequence' && wanted < first) throw invalid('below start seq');
    if (wanted > 0 && policy === 'by_start_time' && wanted < this.startIn(this.host.log))
      throw invalid('below start time');
    if (wanted > 0 && !['all', 'by_start_sequence', 'by_start_time'].includes(policy)) throw invalid('not allowed');
    const sequence = wanted > 0 ? wanted : this.unacked.ackFloor.stream_seq + 1;
    this.unacked.beginAt(sequence);
    this.nextSequence = sequence;
    this.countUnread();
    this.deliver();
    return sequence;
  }

  pauseUntil(until: string | undefined): void {
    const config = { ...this.config };
    delete config.pause_until;
    this.config = until === undefined ? config : { ...config, pause_until: until };
    this.pausedToMs = until === undefined ? -Infinity : Date.parse(until);
    this.announcePause();
    this.deliver();
  }

  /** Releases the pin, so that the next client can take it. */
  unpin(): void {
    if (this.requests.pinId === undefined) return;
    this.requests.pinId = undefined;
    this.pinTimer.cancel();
    this.deliver();
  }

  pull(reply: string, body: string): void {
    if (this.requests.add(reply, body)) this.deliver();
  }

  /** Handles an ack, nak, term or in-progress message. */
  handleAck({ sequence, consumerSequence }: AckedDelivery, text: string, reply: string | undefined): void {
    if (text === '' || text === '+ACK' || text === '+OK') this.ack(sequence, consumerSequence);
    else if (text.startsWith('-NAK')) this.unacked.nak(sequence, parseNakDelay(text.slice('-NAK'.length).trim()));
    else if (text === '+WPI') this.unacked.extend(sequence);
    else if (text.startsWith('+TERM')) this.ack(sequence, consumerSequence);
    else if (text.startsWith('+NXT')) {
      this.ack(sequence, consumerSequence);
      if (reply !== undefined) this.pull(reply, text.slice('+NXT'.length));
      return;
    }
    if (reply !== undefined) this.host.send(reply, Buffer.alloc(0));
  }

  /** A message was stored in the stream. */
  stored(message: StoredMessage): void {
    if (message.sequence >= this.nextSequence && this.wants(message)) this.unread += 1;
  }

  /** A message was removed from the stream. */
  removed(message: StoredMessage): void {
    const { sequence } = message;
    if (sequence < this.nextSequence) this.unacked.settle(sequence);
    else if (this.wants(message)) this.unread -= 1;
  }

  /** Whether the message is undelivered or unacked. */
  needs(message: StoredMessage): boolean {
    if (!this.wants(message)) return false;
    return message.sequence >= this.nextSequence || this.unacked.has(message.sequence);
  }

  wants({ subject }: Pick<StoredMessage, 'subject'>): boolean {
    const filters = getFilters(this.config);
    return filters.length === 0 || filters.some((filter) => covers(filter, subject));
  }

  /** Delivers available messages to the open pull requests. */
  deliver(): void {
    if (this.isDelivering || this.isEnded) return;
    this.isDelivering = true;
    try {
      const isStalled = !this.isPaused() && this.sendAll() === 'held up';
      this.requestTimer.set(this.requests.review(!isStalled));
    } finally {
      this.isDelivering = false;
    }
  }

  /**
   * For a durable source: offers each new message to the sourcing stream and acks it, until that stream rejects one. A real
   * server does this over the deliver subject, and acks in batches.
   */
  feed(store: (message: StoredMessage) => boolean): void {
    if (this.config.ack_policy !== 'flow_control' || this.isEnded || this.isPaused()) return;
    for (let found = this.takeNew(); typeof found === 'object'; found = this.takeNew()) {
      const { message } = found;
      if (!store(message)) {
        this.nextSequence = message.sequence;
        this.unread += 1;
        return;
      }
      this.unacked.recordSent(message.sequence, 1);
      this.host.onAcked(this, message);
    }
  }

  // PullRequestHost

  nowMs(): number {
    return this.host.clock.nowMs();
  }

  hasListener(subject: string): boolean {
    return this.host.hasListener(subject);
  }

  status(reply: string, block: HeaderBlock): void {
    this.host.send(reply, block);
  }

  lastSent(): Readonly<Record<string, number>> {
    const { consumer_seq: delivery, stream_seq: sequence } = this.unacked.lastSent;
    return { 'Nats-Last-Consumer': delivery, 'Nats-Last-Stream': sequence };
  }

  newId(): string {
    return this.host.newId();
  }

  onPinned(): void {
    this.pinTimer.set(this.nowMs() + (this.config.priority_timeout ?? 0) / nsPerMs);
  }

  private get thresholdMs(): number {
    const { inactive_threshold: threshold, durable_name: durable } = this.config;
    if (threshold !== undefined) return threshold / nsPerMs;
    return durable === undefined ? defaultThresholdMs : Infinity;
  }

  private startIn(log: MessageLog): number {
    const { deliver_policy: policy, opt_start_seq: sequence = 0, opt_start_time: time = '' } = this.config;
    const next = log.lastSequence + 1;
    switch (policy) {
      case 'all':
        return log.firstSequence;
      case 'last':
        return log.last((message) => this.wants(message))?.sequence ?? next;
      case 'last_per_subject': {
        const last = new Map(
          [...log.from(0)].filter((one) => this.wants(one)).map((one) => [one.subject, one.sequence]),
        );
        const sequences = [...last.values()].sort((one, other) => one - other);
        if (sequences.length === 0) return next;
        this.initialBatch = { sequences, resumeAt: next };
        return sequences[0] ?? next;
      }
      case 'new':
        return next;
      case 'by_start_sequence':
        return sequence;
      case 'by_start_time':
        return log.firstSince(Date.parse(time));
    }
  }

  private countUnread(): void {
    this.unread = this.initialBatch?.sequences.length ?? 0;
    const from = this.initialBatch?.resumeAt ?? this.nextSequence;
    for (const message of this.host.log.from(from)) if (this.wants(message)) this.unread += 1;
  }

  private isPaused(): boolean {
    return this.pausedToMs > this.nowMs();
  }

  /** Publishes the pause advisory, and resumes delivery when the pause ends. */
  private announcePause(): void {
    const isPaused = this.isPaused();
    this.pauseTimer.set(isPaused ? this.pausedToMs : undefined);
    if (!isPaused && !this.wasPaused) return;
    this.wasPaused = isPaused;
    const { pause_until: until } = this.config;
    this.host.advise('PAUSE', { consumer: this.name, paused: isPaused, ...(isPaused && { pause_until: until }) });
    if (!isPaused) this.deliver();
  }

  /** Delivers until messages or pull requests run out, or `max_ack_pending` is reached. */
  private sendAll(): 'done' | 'held up' {
    while (this.requests.count > 0) {
      const found = this.unacked.takeRedelivery() ?? this.takeNew();
      if (found === 'held up') return found;
      if (found === undefined) return 'done';
      if (this.sendMessage(found.message, found.deliveries)) continue;
      if (found.deliveries > 1) {
        this.unacked.putFirst(found.message.sequence);
      } else {
        this.nextSequence = found.message.sequence;
        this.unread += 1;
      }
      return 'done';
    }
    return 'done';
  }

  private takeNew(): FoundEvent | 'held up' | undefined {
    const { max_ack_pending: maxAckPending = -1 } = this.config;
    if (maxAckPending > 0 && this.unacked.count >= maxAckPending) return 'held up';
    const first = this.initialBatch?.sequences.shift();
    if (first !== undefined) {
      const message = this.host.log.get(first);
      this.nextSequence = first + 1;
      if (this.initialBatch?.sequences.length === 0) {
        this.nextSequence = this.initialBatch.resumeAt;
        this.initialBatch = undefined;
      }
      if (message === undefined) return this.takeNew();
      this.unread -= 1;
      return { message, deliveries: 1 };
    }
    for (const message of this.host.log.from(this.nextSequence)) {
      if (!this.wants(message)) continue;
      this.nextSequence = message.sequence + 1;
      this.unread -= 1;
      return { message, deliveries: 1 };
    }
    this.nextSequence = Math.max(this.nextSequence, this.host.log.lastSequence + 1);
    return undefined;
  }

  /** Returns false if no pull request can take the message. */
  private sendMessage(message: StoredMessage, deliveries: number): boolean {
    const { sequence, timeNs } = message;
    const { host, config, requests, unacked } = this;
    const position = `${host.stream}.${this.name}.${deliveries}.${sequence}.${unacked.nextDelivery}`;
    const reply = `$JS.ACK.${position}.${timeNs}.${this.unread}`;
    const data = config.headers_only === true ? Buffer.alloc(0) : message.data;
    const request = requests.next(getStoredSize({ ...message, data }) + reply.length);
    if (request === undefined) return false;
    this.lastActive = new Date(this.nowMs()).toISOString();
    requests.lastActiveMs = this.nowMs();
    unacked.recordSent(sequence, deliveries);
    const headers = this.headersFor(message);
    host.deliver({ consumer: this, inbox: request.reply, reply, message, headers, data, deliveries });
    if (request.left <= 0 && request.bytesLeft > 0)
      host.send(request.reply, pendingStatus('409 Batch Completed', request));
    if (config.ack_policy === 'none') host.onAcked(this, message);
    return true;
  }

  private headersFor({ headers, data }: StoredMessage): HeaderBlock {
    const added = {
      ...(this.config.priority_policy === 'pinned_client' && { 'Nats-Pin-Id': this.requests.pinId ?? '' }),
      ...(this.config.headers_only === true && { 'Nats-Msg-Size': String(data.length) }),
    };
    return Object.keys(added).length === 0 ? headers : changeHeaders(headers, () => false, added);
  }

  private ack(sequence: number, consumerSequence: number): void {
    this.requests.lastActiveMs = this.nowMs();
    const isAll = this.config.ack_policy === 'all';
    for (const one of isAll ? this.unacked.upTo(sequence) : [sequence]) {
      if (!this.unacked.settle(one)) continue;
      const message = this.host.log.get(one);
      if (message !== undefined) this.host.onAcked(this, message);
    }
    if (isAll) this.unacked.ackedUpTo({ consumer_seq: consumerSequence, stream_seq: sequence });
    this.deliver();
  }

  private checkInactivity(): void {
    const { thresholdMs, requests } = this;
    const nowMs = this.nowMs();
    requests.review(false);
    const lastUseMs = requests.count > 0 ? nowMs : requests.lastActiveMs;
    const unusedMs = Math.max(lastUseMs, this.unacked.lastDueMs()) + thresholdMs;
    if (unusedMs > nowMs) this.inactivityTimer.set(unusedMs);
    else this.host.onInactive(this);
  }
}

/** The delivery that an ack refers to. */
export interface AckedDelivery {
  readonly sequence: number;
  readonly consumerSequence: number;
}

/** The delay of a nak, as JSON or as a Go duration. As on the server, an empty or invalid one means no delay. */
function parseNakDelay(text: string): number {
  if (text.startsWith('{')) {
    try {
      return ((JSON.parse(text) as { readonly delay?: number }).delay ?? 0) / nsPerMs;
    } catch {
      return 0;
    }
  }
  return parseGoDuration(text) ?? 0;
}
