import type { DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { StanError } from '../../../core/errors/base.js';
import { CloseTimeoutError } from '../../../core/errors/connection.js';
import type { Retention } from '../../../core/reports/lost-events.js';
import { isDoneWithin } from '../../../core/util/clock.js';
import { isIdleHeartbeat, toInboundMessage } from '../connection/inbound-messages.js';
import type { InboundMessage } from '../connection/inbound-messages.js';
import { subscriptionProblem } from '../connection/jetstream-connection.js';
import type { NatsMessage, NatsSubscription } from '../connection/vendor-internals.js';
import { getDroppedBeforeMs } from '../delayed/expired-events.js';
import { getServerTimeMs, hasEvents, isMissingEvent, JetStreamApiError } from '../jetstream-api.js';
import type { ConsumerInfo, StreamConfig, StreamInfo } from '../jetstream-api.js';
import type { ConsumerIdentity } from '../jetstream-options.js';
import type { JetStreamStreams } from '../jetstream-streams.js';
import { AckConfirmations } from './ack-confirmations.js';
import { AckPendingLimit } from './ack-pending-limit.js';
import { ConsumerNotices } from './consumer-notices.js';
import { ConsumerPeers } from './consumer-peers.js';
import type { AbsoluteStart } from './copied-times.js';
import { DeliveryFilter } from './delivery-filter.js';
import { findPredecessor } from './find-predecessor.js';
import { FollowedStream } from './followed-stream.js';
import type { NewStart } from './followed-stream.js';
import type { GroupPresence } from './group-presence.js';
import { IdleChecks } from './idle-checks.js';
import { openConsumer, assertPinningSupported, keepPendingEventsDeferred } from './jetstream-consumer.js';
import { AckSubject, ackText, JetStreamMessage, nakText, PinnedMessage } from './jetstream-message.js';
import type { MessageOrigin } from './jetstream-message.js';
import { PinnedClient, priorityGroup } from './pinned-client.js';
import { PullRequests, heartbeatMs } from './pull-requests.js';
import type { RequestHost } from './pull-requests.js';
import { toConsumerName } from './service-consumer.js';
import { hasLimits, SkippedEvents } from './skipped-events.js';
import type { StreamIndex } from './stream-index.js';

export interface SubscriptionHost extends RequestHost {
  readonly streams: JetStreamStreams;
  readonly consumersByStream: StreamIndex;
  readonly formerSubjects: StreamIndex;
  readonly clientId: string;
  readonly inboxPrefix: string;
  readonly consumerName: ((subscription: ConsumerIdentity) => string) | undefined;
  /** The operator manages the consumers, and they are never changed. */
  readonly hasExternalConsumers: boolean;
  readonly closeTimeoutMs: number;
  getPresence(queueGroup: string): GroupPresence;
  /** Returns a unique inbox token. */
  newName(): string;
  /** The consumer was deleted or does not respond, so the subscription has to be attached again. */
  onLost(subscription: JetStreamSubscription): void;
  onClosed(subscription: JetStreamSubscription): void;
  onWarning(error: StanError): void;
}

/** The server's advisory that a consumer was paused or resumed, or that an event has reached `max_deliver`. */
export interface ConsumerAdvisory {
  readonly stream: string;
  readonly consumer: string;
  readonly timestamp?: string;
  readonly paused?: boolean;
  readonly pause_until?: string;
  readonly stream_seq?: number;
  readonly deliveries?: number;
}

const inProgressText = Buffer.from('+WPI');
/** The limit of acks buffered while disconnected. Events beyond it are redelivered. */
const maxBufferedAcks = 65_536;

/** The nak delay for an event that has to wait for earlier events in another stream. */
const tooEarlyPauseMs = 1_000;
/** The nak delay for an event that was delivered without a pin despite `singleActive`. */
const unpinnedPauseMs = 1_000;
/** One subscription: attaches to its own or its group's consumer, receives the deliveries, and acks them. */
export class JetStreamSubscription implements DriverSubscription, MessageOrigin {
  readonly peers: ConsumerPeers | undefined;
  private readonly requests: PullRequests;
  private readonly consumer: string;
  private readonly filter: DeliveryFilter;
  private readonly confirmations: AckConfirmations;
  private readonly notices: ConsumerNotices;
  private readonly ackPendingLimit: AckPendingLimit;
  private readonly followed: FollowedStream;
  /** Only if somebody wants to know of lost events. */
  private readonly skipped: SkippedEvents | undefined;
  /** `undefined` until the first consumer is found. */
  private stream: StreamConfig | undefined;
  private inbox: NatsSubscription | undefined;
  private readonly inboxName: string;
  /** Only with `singleActive`. */
  private readonly pinned: PinnedClient | undefined;
  /** Only in a queue group whose members all receive events, from a consumer that this driver manages. */
  private readonly group: GroupPresence | undefined;
  /** False if this process has read the consumer before, as after a pause. */
  private readonly isFirstReader: boolean;
  /** The consumer's number of deliveries, if every one since the last attach has arrived here. */
  private expectedDeliveries = 0;
  private mayHaveDeferred = false;
  private readonly Message: typeof JetStreamMessage;
  private readonly ackSubject = new AckSubject();
  private bufferedAcks: [string, Uint8Array][] = [];
  private hadEvents: boolean | undefined;
  private readonly idleChecks: IdleChecks;
  private checking: Promise<void> | undefined;
  /** The messages that were extended in this tick, and the confirmation that they share. */
  private extending: { readonly messages: JetStreamMessage[]; readonly confirmed: Promise<boolean> } | undefined;
  private isDraining = false;
  /** Set once it requests no more events; resolves when its inbox is closed. */
  private stopping: Promise<void> | undefined;
  private closing: Promise<void> | undefined;

  constructor(
    readonly request: DriverSubscriptionRequest,
    private readonly onMessage: (message: DriverMessage) => void,
    private readonly host: SubscriptionHost,
  ) {
    const identity = { ...request, clientId: host.clientId };
    const name = request.durableName === undefined ? undefined : host.consumerName?.(identity);
    this.consumer = name ?? toConsumerName(identity) ?? `${host.clientId}_7c__${host.newName()}`;
    const { queueGroup, singleActive = false } = request;
    if (queueGroup !== undefined && !singleActive && !host.hasExternalConsumers)
      this.group = host.getPresence(queueGroup);
    this.isFirstReader = this.group?.addReader(this.consumer) ?? true;
    this.filter = new DeliveryFilter(request.subject, {
      isWorkQueue: () => this.stream?.retention === 'workqueue',
      onChanged: (effect, setting) => this.checkAfterChange(effect, setting),
    });
    this.notices = new ConsumerNotices(request, host);
    this.ackPendingLimit = new AckPendingLimit(request, host);
    this.inboxName = `${host.inboxPrefix}.${host.newName()}`;
    this.followed = new FollowedStream(request, this.consumer, host);
    if (request.onLost !== undefined) this.skipped = new SkippedEvents(request.subject);
    this.idleChecks = new IdleChecks(request.subject, host.api);
    this.confirmations = new AckConfirmations(request.subject, `${this.inboxName}.acks`, host);
    this.requests = new PullRequests(request, this.inboxName, host, {
      onLost: () => this.lost(),
      onPinLost: () => this.pinned?.standBy(),
      onLeaderChange: () => this.pinned?.onLeaderChange(),
    });
    if (this.group !== undefined) this.peers = this.createPeers(this.group);
    this.Message = JetStreamMessage;
    if (request.singleActive === true) {
      this.Message = PinnedMessage;
      this.pinned = this.createPinnedClient();
    }
  }

  get subject(): string {
    return this.request.subject;
  }

  get hasEvents(): boolean | undefined {
    return this.hadEvents;
  }

  get isPausedOnServer(): boolean {
    return this.notices.isPaused;
  }

  isClosed(): boolean {
    return this.closing !== undefined;
  }

  isReading(): boolean {
    return this.requests.isOpen();
  }

  isStopping(): boolean {
    return this.stopping !== undefined;
  }

  /** Call it when the connection is lost. */
  detach(): void {
    this.requests.close();
    // The client would resubscribe, and old pull requests would get new events ahead of those lost in transit.
    if (this.pinned === undefined && !this.isStopping()) this.dropInbox();
  }

  /** Finds or creates the consumer and starts pulling. Rejects with a `JetStreamApiError`. */
  async attach(): Promise<void> {
    await this.checking;
    await this.group?.join();
    await this.findConsumer();
    if (this.isClosed()) return;
    if (this.stopping === undefined) this.openInbox();
    this.flushBufferedAcks();
    this.read();
  }

  /** Call it every `heartbeatMs`. */
  checkLiveness(): void {
    if (this.isClosed()) return;
    const { followed, idleChecks } = this;
    if (this.isReading()) followed.heartbeat(this.request.ackWaitMs / heartbeatMs);
    this.requests.checkHeartbeats();
    const isDue = idleChecks.isDue(followed.lastSequence, followed.isFollowingMove);
    // Only a full check clears the problem of a failed one, and a busy subscription has no routine checks.
    const hasProblem = this.host.reconnector.problems.get(this.filter) !== undefined;
    if (hasProblem || this.skipped?.needsCheck === true) this.checkConsumer();
    else if (isDue || this.ackPendingLimit.isReached) this.checkConsumer({ isRoutine: true });
  }

  onAdvisory(advisory: ConsumerAdvisory): void {
    const { stream, consumer, timestamp, paused, pause_until: until, stream_seq: sequence, deliveries } = advisory;
    if (stream !== this.stream?.name || consumer !== this.consumer) return;
    if (sequence === undefined) {
      this.notices.recordPause(paused === true ? until : undefined, getServerTimeMs({ ts: timestamp }));
      return;
    }
    const reason = `event ${sequence} was sent ${String(deliveries)} times, and is not sent again`;
    this.notices.warn(
      reason,
      'publish it again; max_deliver of the consumer was set externally, and is being reverted',
    );
    this.checkConsumer();
  }

  /** Repeats one in-progress ack as a request after all others of this tick. Its reply confirms them all. */
  private async confirmExtensions(): Promise<boolean> {
    await Promise.resolve();
    const reply = this.extending?.messages.find(({ isNakked }) => !isNakked)?.reply;
    this.extending = undefined;
    if (reply === undefined) return false;
    try {
      await this.host.connection()?.request(reply, inProgressText, { timeout: this.request.ackWaitMs });
      return true;
    } catch {
      return false;
    }
  }

  private createPeers(group: GroupPresence): ConsumerPeers {
    const { request, host, requests } = this;
    return new ConsumerPeers(group, {
      id: this.inboxName,
      getConsumer: () => `${this.stream?.name ?? ''}.${this.consumer}`,
      connection: () => (host.isReady() ? host.connection() : undefined),
      // Without an open pull request, its window is full.
      isIdle: () => requests.outstandingCount > 0 && !this.isPausedOnServer && request.isIdle?.() === true,
      onReleased: (events) => request.onReleased?.(events),
    });
  }

  private createPinnedClient(): PinnedClient {
    const { api, clock } = this.host;
    return new PinnedClient({
      clock,
      requests: this.requests,
      ackWaitMs: this.request.ackWaitMs,
      consumerInfo: () => api.consumerInfo(this.stream?.name ?? '', this.consumer),
      isDeleted: (seq) => api.getEvent(this.stream?.name ?? '', { seq }).then(() => false, isMissingEvent),
      deliver: (message) => this.onMessage(message),
      onPinLost: () => this.request.onPinLost?.(),
      onStalled: () => this.lost(),
      onUnpinnedDelivery: (message) => {
        message.retryAfter(unpinnedPauseMs);
        this.checkConsumer();
      },
    });
  }

  private read(): void {
    if (this.stream === undefined || this.stopping !== undefined) return;
    this.pinned?.begin();
    this.requests.open(this.stream.name, this.consumer);
  }

  private async findConsumer(): Promise<void> {
    const { api, clientId, clock } = this.host;
    const { request, followed } = this;
    const isFirst = this.stream === undefined;
    const isReading = this.isReading();
    this.idleChecks.requireFullCheck();
    this.skipped?.beginCheck();
    const lookup = await followed.find();
    const { stream, consumer: found } = lookup;
    let newStart: NewStart | undefined;
    const startAt = async (): Promise<AbsoluteStart> => {
      newStart = await followed.start(lookup);
      return newStart.startAt;
    };
    const target = {
      stream: stream.config,
      consumer: this.consumer,
      clientId,
      inbox: this.inboxName,
      group: this.group,
    };
    const { consumer, isNew } = await openConsumer(api, { ...target, after: followed.consumerCreatedAt }, request, {
      found,
      startAt,
      isReading,
      clock,
      isExternal: this.host.hasExternalConsumers,
      wantsPendingNow: (info) => (isFirst ? this.isFirstReader : this.hasMissedDeliveries(info)),
    });
    assertPinningSupported(consumer, request);
    if (newStart !== undefined && isNew) this.notices.reportRecreated(newStart);
    if (isFirst && isNew && request.durableName !== undefined && request.startAt === 'first' && hasEvents(consumer)) {
      const predecessor = await findPredecessor(api, stream.config.name, request).catch(() => undefined);
      if (predecessor !== undefined) this.notices.reportPredecessor(stream.config.name, predecessor);
    }
    this.requests.applyLimits(consumer.config);
    if (isFirst) this.notices.reportLimits(consumer.config);
    this.notices.recordPause(
      consumer.paused === true ? consumer.config.pause_until : undefined,
      getServerTimeMs(consumer),
    );
    // A pinned client holds its deferred events, so the pipeline reports them.
    if (this.pinned === undefined && !this.isClosed())
      this.ackPendingLimit.check(consumer, this.requests.unackedCount());
    followed.follow(lookup, consumer, { isMadeHere: isNew, isReading });
    this.confirmations.follow(stream.config.name, consumer);
    this.hadEvents ??= hasEvents(consumer);
    this.mayHaveDeferred ||= isFirst && consumer.num_ack_pending > 0;
    if (!isReading) this.expectedDeliveries = consumer.delivered.consumer_seq;
    this.stream = stream.config;
    if (isFirst) this.idleChecks.start(followed.lastSequence);
    if (!followed.isFollowingMove) this.idleChecks.recordFullCheck(stream, consumer);
    await this.reportLost(stream, consumer, isReading);
  }

  private async reportLost(stream: StreamInfo, consumer: ConsumerInfo, isReading: boolean): Promise<void> {
    const { skipped } = this;
    if (skipped === undefined) return;
    const gaps = skipped.check(stream, consumer, isReading);
    // The consumer was read before the stream, and may have sent the dropped events in between.
    const isBehind = skipped.findUnsent(stream, consumer) !== undefined;
    const request = isBehind ? this.host.api.consumerInfo(stream.config.name, this.consumer) : undefined;
    const later = await request?.catch(() => undefined);
    const unsent = later === undefined ? undefined : skipped.findUnsent(stream, later);
    this.request.onLost?.(unsent === undefined ? gaps : [...gaps, unsent]);
  }

  /** After a reconnect this process still has its pending events, except those that were lost in transit. */
  private hasMissedDeliveries({ delivered, num_waiting: waitingCount }: ConsumerInfo): boolean {
    if (this.isStopping()) return false;
    // An open pull request would get the same events over and over while the ack wait is shortened.
    return delivered.consumer_seq > this.expectedDeliveries && waitingCount === 0 && this.isOnlyReaderHere();
  }

  private isOnlyReaderHere(): boolean {
    return this.group === undefined || this.group.countReaders(this.consumer) === 1;
  }

  /** Checks that the stream and consumer can still deliver, and switches to another stream if the subject has moved. */
  private checkConsumer({ isRoutine = false } = {}): void {
    if (!isRoutine) this.idleChecks.requireFullCheck();
    if (this.checking !== undefined || !this.isReading() || this.isClosed()) return;
    const { reconnector } = this.host;
    const before = this.stream?.name;
    const checking = async (): Promise<void> => {
      try {
        if (isRoutine && (await this.idleChecks.isStreamUnchanged())) return;
        await this.findConsumer();
        reconnector.problems.clear(this.filter);
        if (this.stream?.name === before || !this.isReading()) return;
        this.requests.close();
        this.read();
      } catch (error) {
        // The next check or reconnect reports a lasting problem.
        if (!(error instanceof JetStreamApiError) || error.isTransient) return;
        const { message, classification } = error;
        const problem = subscriptionProblem(this.subject, message, classification.advice);
        reconnector.report(this.filter, { kind: 'stream', subject: this.subject }, problem);
      }
    };
    this.checking = checking().finally(() => (this.checking = undefined));
  }

  ack(message: JetStreamMessage): boolean {
    this.request.onAck?.(message.sequence);
    if (!this.host.isReady() || this.isDraining) return this.respond(message, ackText);
    const wire = this.host.wire();
    // With `singleActive` a lost ack would break the order. Otherwise, a redelivery is the first sign of lost acks.
    if (this.pinned !== undefined || (message.redelivered && this.confirmations.isIdle))
      this.confirmations.ack(message);
    else if (wire === undefined) return this.respond(message, ackText);
    else wire.ack(message);
    this.requests.settled(message);
    return true;
  }

  respond(message: JetStreamMessage, text: Uint8Array): boolean {
    if (this.isDraining) return false;
    this.mayHaveDeferred ||= text !== ackText && text !== nakText;
    message.isNakked ||= text !== ackText;
    const isSent = this.send(message.reply, text);
    this.requests.settled(message);
    return isSent;
  }

  extend(message: JetStreamMessage): Promise<boolean> {
    if (!this.sendInProgress(message)) return Promise.resolve(false);
    this.extending ??= { messages: [], confirmed: this.confirmExtensions() };
    this.extending.messages.push(message);
    return this.extending.confirmed;
  }

  sendInProgress({ reply, isNakked }: JetStreamMessage): boolean {
    // It is never buffered: by the time it is sent, another member may have the event.
    return !isNakked && !this.isDraining && this.host.isReady() && this.send(reply, inProgressText);
  }

  releaseCredit(message: JetStreamMessage): void {
    this.requests.releaseCredit(message);
  }

  pull(): void {
    this.requests.pull();
  }

  pullExtra(): void {
    this.requests.pullExtra();
  }

  resizeWindow(count: number): void {
    this.requests.resizeWindow(count);
  }

  async countUnacked(): Promise<number | undefined> {
    const info = await this.host.api.consumerInfo(this.stream?.name ?? '', this.consumer).catch(() => undefined);
    return info?.num_ack_pending;
  }

  async readRetention(): Promise<Retention | undefined> {
    const { api } = this.host;
    const name = this.stream?.name ?? '';
    // In this order, an event that is below the ack floor and still stored was acked.
    const consumer = await api.consumerInfo(name, this.consumer);
    const stream = await api.streamInfo(name);
    const { config, state } = stream;
    if (!hasLimits(config)) return undefined;
    if ((config.retention ?? 'limits') !== 'limits' && this.request.queueGroup !== undefined) return undefined;
    const ackFloor = consumer.ack_floor?.stream_seq ?? 0;
    return { firstSequence: state.first_seq, ackFloor, droppedBeforeMs: getDroppedBeforeMs(stream) };
  }

  defer(message: PinnedMessage, ms: number): boolean {
    return !this.isClosed() && this.pinned?.defer(message, ms) === true;
  }

  async mayBeRedelivered(sequence: number): Promise<boolean> {
    return !this.isClosed() && (await this.pinned?.mayBeRedelivered(sequence)) === true;
  }

  isSetBack(message: JetStreamMessage): boolean {
    return this.followed.isWantedAgain(message);
  }

  nowMs(): number {
    return this.host.clock.nowMs();
  }

  readNative(command: Uint8Array): NatsMessage | undefined {
    return this.host.wire()?.readNative(command);
  }

  stopReceiving(shouldRelease?: (sequence: number) => boolean): void {
    // Only pull requests keep the pin, and the next pinned client could not start before the last ack anyway.
    if (this.pinned !== undefined || this.request.queueGroup === undefined) return;
    this.stopping ??= this.closeInbox().then(() => {
      // A buffered nak could reach the server when another member already has the event.
      if (shouldRelease === undefined || !this.host.isReady()) return;
      for (const message of this.requests.listUnacked())
        if (shouldRelease(message.sequence)) this.respond(message, nakText);
    });
  }

  close(): Promise<void> {
    this.closing ??= this.end();
    return this.closing;
  }

  private send(reply: string, text: Uint8Array): boolean {
    const connection = this.host.connection();
    if (connection === undefined || !this.host.isReady()) {
      // An ack stays valid after a reconnect, since it belongs to the consumer and not to the connection.
      if (this.bufferedAcks.length < maxBufferedAcks) this.bufferedAcks.push([reply, text]);
      return true;
    }
    try {
      connection.publish(reply, text);
      return true;
    } catch {
      return false;
    }
  }

  private flushBufferedAcks(): void {
    for (const [reply, text] of this.bufferedAcks.splice(0)) this.send(reply, text);
  }

  private openInbox(): void {
    if (this.inbox !== undefined && !this.requests.isSilent()) return;
    // The server may have rejected the inbox because of permissions or a limit that has changed since.
    this.dropInbox();
    const inbox = this.host.connection()?.subscribe(this.inboxName, {
      callback: (error, message) => {
        // An error is a permissions violation, which is reported when the pull requests get no reply.
        if (error === null) this.receiveParsed(message);
      },
    });
    if (inbox === undefined) return;
    this.inbox = inbox;
    this.host.wire()?.receive(inbox, (message, nowMs) => this.receiveRaw(message, nowMs));
  }

  private dropInbox(): void {
    if (this.inbox === undefined) return;
    this.host.wire()?.stopReceiving(this.inbox);
    this.inbox.unsubscribe();
    this.inbox = undefined;
  }

  /** Returns false to leave the message to the client's parser. */
  private receiveRaw(inbound: InboundMessage, nowMs: number): boolean {
    if (!isIdleHeartbeat(inbound)) return this.receive(inbound, nowMs, undefined);
    this.requests.onHeartbeat(nowMs);
    return true;
  }

  /** Receives what the client has parsed: status messages, and all deliveries if the fast path is unavailable. */
  private receiveParsed(native: NatsMessage): void {
    const { reply = '' } = native;
    if (reply !== '' && this.receive(toInboundMessage(native, reply), this.host.clock.nowMs(), native)) return;
    this.requests.onStatus(native);
  }

  /** Returns false if the message is not a delivery. */
  private receive(inbound: InboundMessage, nowMs: number, native: NatsMessage | undefined): boolean {
    const { ackSubject } = this;
    if (!ackSubject.read(inbound.bytes, inbound.replyFrom, inbound.replyTo)) return false;
    const message = new this.Message(inbound, ackSubject, this, nowMs, native);
    this.expectedDeliveries += 1;
    this.skipped?.arrived(ackSubject);
    this.idleChecks.requireFullCheck();
    this.requests.arrived(message, nowMs);
    if (!this.followed.arrived(message)) {
      message.retryAfter(tooEarlyPauseMs);
      this.checkConsumer();
      return true;
    }
    if (this.isClosed() || !this.filter.isForHandler(inbound, message)) return true;
    if (!this.request.manualAck) message.ack();
    if (this.pinned === undefined) this.onMessage(message);
    else this.pinned.take(message as PinnedMessage, inbound);
    this.requests.pullIfIdle();
    return true;
  }

  /** An external consumer is not restored; the check reports what is wrong with it. */
  private checkAfterChange(effect: string, setting: string): void {
    if (this.checking !== undefined) return;
    if (!this.host.hasExternalConsumers)
      this.notices.warn(effect, `${setting} was changed externally, and is being reverted`);
    this.checkConsumer();
  }

  private lost(): void {
    if (!this.isReading() || this.isClosed()) return;
    this.requests.close();
    this.host.streams.forget(this.subject);
    this.host.onLost(this);
  }

  private async end(): Promise<void> {
    this.pinned?.end();
    this.peers?.close();
    // Messages in transit are nacked with the rest, so that another member gets them before their ack wait expires.
    await (this.stopping ??= this.closeInbox());
    this.isDraining = true;
    this.confirmations.close();
    this.requests.forgetProblem();
    this.followed.clearProblem();
    this.host.reconnector.problems.clear(this.filter);
    this.notices.clearPause();
    this.ackPendingLimit.clear();
    const unacked = this.requests.takeUnacked();
    for (const { reply } of unacked) this.send(reply, nakText);
    this.requests.close();
    if (this.pinned?.isPinned === true) await this.unpin();
    if (this.request.durableName === undefined) await this.remove(unacked.length);
    else await this.keepDeferred();
    this.group?.removeReader(this.consumer);
    this.host.onClosed(this);
  }

  /** The last member has released its other events, so the next start has none to recover. */
  private async keepDeferred(): Promise<void> {
    const { stream, group, host } = this;
    if (stream === undefined || !this.mayHaveDeferred || !this.isOnlyReaderHere() || !host.isReady()) return;
    await group
      ?.runIfAlone(() => keepPendingEventsDeferred(host.api, stream.name, this.consumer))
      ?.catch(() => undefined);
  }

  /** Otherwise the next member would have to wait for the pin to time out. */
  private async unpin(): Promise<void> {
    if (this.stream === undefined || !this.host.isReady()) return;
    await this.host.api.unpinConsumer(this.stream.name, this.consumer, priorityGroup).catch(() => undefined);
  }

  private async closeInbox(): Promise<void> {
    this.requests.stopPulling();
    const { inbox } = this;
    if (inbox === undefined || !this.host.isReady()) return;
    const { closeTimeoutMs } = this.host;
    const isDone = await isDoneWithin(closeTimeoutMs, this.drainInbox(inbox), this.host.clock);
    this.host.wire()?.stopReceiving(inbox);
    if (isDone) return;
    this.host.onWarning(new CloseTimeoutError(`the subscription to "${this.subject}"`, closeTimeoutMs));
  }

  private async drainInbox(inbox: NatsSubscription): Promise<void> {
    if (this.request.queueGroup === undefined) await this.untilNothingComes();
    await inbox.drain();
  }

  /**
   * Messages sent to a closed inbox are redelivered before the ones nacked here, which breaks the order [JS-CONS-7]. So
   * outside of a queue group, the inbox stays open until no more requested messages arrive.
   */
  private async untilNothingComes(): Promise<void> {
    let before: number;
    do {
      before = this.requests.outstandingCount;
      if (before > 0) await this.host.connection()?.flush();
    } while (this.requests.outstandingCount < before);
  }

  /**
   * Deletes a consumer without a durable name when its last client leaves. If that fails, its inactive threshold
   * removes it.
   */
  private async remove(unackedCount: number): Promise<void> {
    const { stream, consumer } = this;
    if (stream === undefined || !this.host.isReady()) return;
    const { api } = this.host;
    try {
      if (this.request.queueGroup !== undefined) {
        const info = await api.consumerInfo(stream.name, consumer);
        if (info.num_waiting > 0 || info.num_ack_pending > unackedCount) return;
      }
      await api.deleteConsumer(stream.name, consumer);
    } catch {
      // The consumer is already gone, or the server does not respond.
    }
  }
}
