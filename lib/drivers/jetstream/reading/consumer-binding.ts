import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { StanError } from '../../../core/errors/base.js';
import type { Retention } from '../../../core/reports/lost-events.js';
import { getMinAckFloor } from '../ack-floor.js';
import { subscriptionProblem } from '../connection/jetstream-connection.js';
import { getServerTimeMs, hasEvents, hasLeader, JetStreamApiError } from '../connection/jetstream-api.js';
import type { ConsumerInfo, StreamConfig, StreamInfo } from '../connection/jetstream-api.js';
import type { JetStreamStreams } from '../streams/jetstream-streams.js';
import { getDroppedBeforeMs, hasLimits } from '../streams/retention-limits.js';
import { AckPendingLimit } from './ack-pending-limit.js';
import type { AckSender } from './ack-sender.js';
import { ConsumerNotices } from './consumer-notices.js';
import type { AbsoluteStart } from './copied-times.js';
import { FollowedStream } from './followed-stream.js';
import type { NewStart } from './followed-stream.js';
import type { GroupPresence } from './group-presence.js';
import { IdleChecks } from './idle-checks.js';
import { openConsumer, assertPinningSupported, keepPendingEventsDeferred } from './jetstream-consumer.js';
import type { AckSubject, JetStreamMessage } from './jetstream-message.js';
import { priorityGroup } from './pinned-client.js';
import { heartbeatMs } from './pull-requests.js';
import type { PullRequests, RequestHost } from './pull-requests.js';
import type { Resequencer } from './resequencer.js';
import { getSoleReader } from './service-consumer.js';
import { SkippedEvents } from './skipped-events.js';
import type { StreamIndex } from './stream-index.js';

export interface BindingHost extends RequestHost {
  readonly streams: JetStreamStreams;
  readonly consumersByStream: StreamIndex;
  readonly formerSubjects: StreamIndex;
  readonly clientId: string;
  /** The operator manages the consumers, and they are never changed. */
  readonly hasExternalConsumers: boolean;
  onWarning(error: StanError): void;
}

interface BoundSubscription {
  readonly request: DriverSubscriptionRequest;
  readonly inboxName: string;
  readonly group: GroupPresence | undefined;
  readonly requests: PullRequests;
  readonly acks: AckSender;
  readonly resequencer: Resequencer | undefined;
  isClosed(): boolean;
  isStopping(): boolean;
  /** The subject has moved, and the consumer is in another stream now. */
  onStreamChanged(): void;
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

/** Binds a subscription to its consumer on the server: finds or creates it, keeps checking it, and leaves it. */
export class ConsumerBinding {
  private readonly request: DriverSubscriptionRequest;
  private readonly notices: ConsumerNotices;
  private readonly ackPendingLimit: AckPendingLimit;
  private readonly followed: FollowedStream;
  private readonly idleChecks: IdleChecks;
  /** Only with `onLost`. */
  private readonly skipped: SkippedEvents | undefined;
  /** False if this process has read the consumer before, as after a pause. */
  private readonly isFirstReader: boolean;
  /** `undefined` until the first consumer is found. */
  private stream: StreamConfig | undefined;
  /** The consumer's delivery count at the last attach, plus the deliveries that have arrived here since. */
  private expectedDeliveries: number;
  private hadEvents: boolean | undefined;
  private hadPendingEvents = false;
  /** Whether a reconnect has found that the consumer made deliveries which did not arrive here. */
  private hasDeliveredElsewhere = false;
  private wasSoleReader = false;
  /** Whether the handler has `startAt: 'new'`. After a pause, `request.startAt` is its position instead. */
  private startsAtNew: boolean;
  private checking: Promise<void> | undefined;

  constructor(
    readonly consumer: string,
    private readonly subscription: BoundSubscription,
    private readonly host: BindingHost,
  ) {
    const { request, group } = subscription;
    this.request = request;
    this.startsAtNew = request.startAt === 'new';
    this.isFirstReader = group?.addReader(consumer) ?? true;
    this.expectedDeliveries = group?.getDeliveryCount(consumer) ?? 0;
    this.notices = new ConsumerNotices(request, host);
    this.ackPendingLimit = new AckPendingLimit(request, host);
    this.followed = new FollowedStream(request, consumer, host);
    if (request.onLost !== undefined) this.skipped = new SkippedEvents(request.subject);
    this.idleChecks = new IdleChecks(request.subject, host.api);
  }

  /** Empty until the first consumer is found. */
  get streamName(): string {
    return this.stream?.name ?? '';
  }

  get isWorkQueue(): boolean {
    return this.stream?.retention === 'workqueue';
  }

  get hasEvents(): boolean | undefined {
    return this.hadEvents;
  }

  get isPaused(): boolean {
    return this.notices.isPaused;
  }

  /** The members that read an external consumer do not announce themselves, so only their deliveries show them. */
  get hasOtherMembers(): boolean {
    return this.request.queueGroup !== undefined && (this.subscription.group?.hasPeers ?? this.hasDeliveredElsewhere);
  }

  continueFrom(previous: ConsumerBinding): void {
    this.startsAtNew = previous.startsAtNew;
    this.followed.continueFrom(previous.followed);
  }

  /** Finds or creates the consumer. Rejects with a `JetStreamApiError`. */
  async bind(): Promise<void> {
    await this.checking;
    await this.subscription.group?.join();
    await this.findConsumer();
  }

  readInfo(): Promise<ConsumerInfo> {
    return this.host.api.consumerInfo(this.streamName, this.consumer);
  }

  async readRetention(): Promise<Retention | undefined> {
    const { api } = this.host;
    const name = this.streamName;
    // In this order, an event that is below the ack floor and still stored was acked.
    const consumer = await api.consumerInfo(name, this.consumer);
    const stream = await api.streamInfo(name);
    const { config, state } = stream;
    if (!hasLimits(config)) return undefined;
    if ((config.retention ?? 'limits') !== 'limits' && this.request.queueGroup !== undefined) return undefined;
    const ackFloor = getMinAckFloor(consumer);
    return { firstSequence: state.first_seq, ackFloor, droppedBeforeMs: getDroppedBeforeMs(stream) };
  }

  /** Records a delivery. Returns false if the event has to wait for earlier events in another stream. */
  arrived(message: JetStreamMessage, ackSubject: AckSubject): boolean {
    this.expectedDeliveries += 1;
    this.skipped?.arrived(ackSubject, message.size);
    this.idleChecks.requireFullCheck();
    return this.followed.arrived(message);
  }

  isWantedAgain(message: JetStreamMessage): boolean {
    return this.followed.isWantedAgain(message);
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

  /** Call it every `heartbeatMs`. */
  checkLiveness(): void {
    if (this.subscription.isClosed()) return;
    const { followed, idleChecks } = this;
    if (this.subscription.requests.isOpen()) followed.heartbeat(this.request.ackWaitMs / heartbeatMs);
    this.subscription.requests.checkHeartbeats();
    const isDue = idleChecks.isDue(followed.lastSequence, followed.isFollowingMove);
    // Only a full check clears the problem of a failed one, and a busy subscription has no routine checks.
    const hasProblem = this.host.reconnector.problems.get(this) !== undefined;
    if (hasProblem || this.skipped?.needsCheck === true) this.checkConsumer();
    else if (isDue || this.ackPendingLimit.isReached) this.checkConsumer({ isRoutine: true });
  }

  /** Checks that the stream and consumer can still deliver, and switches to another stream if the subject has moved. */
  checkConsumer({ isRoutine = false } = {}): void {
    if (!isRoutine) this.idleChecks.requireFullCheck();
    if (this.checking !== undefined || !this.subscription.requests.isOpen() || this.subscription.isClosed()) return;
    const { reconnector } = this.host;
    const before = this.stream?.name;
    const checking = async (): Promise<void> => {
      try {
        if (isRoutine && (await this.idleChecks.isStreamUnchanged())) return;
        await this.findConsumer();
        reconnector.problems.clear(this);
        if (this.stream?.name !== before && this.subscription.requests.isOpen()) this.subscription.onStreamChanged();
      } catch (error) {
        // The next check or reconnect reports a lasting problem.
        if (!(error instanceof JetStreamApiError) || error.isTransient) return;
        const { message, classification } = error;
        const problem = subscriptionProblem(this.request.subject, message, classification.advice);
        reconnector.report(this, { kind: 'stream', subject: this.request.subject }, problem);
      }
    };
    this.checking = checking().finally(() => (this.checking = undefined));
  }

  /** An external consumer is not restored; the check reports what is wrong with it. */
  checkAfterChange(effect: string, setting: string): void {
    if (this.checking !== undefined) return;
    if (!this.host.hasExternalConsumers)
      this.notices.warn(effect, `${setting} was changed externally, and is being reverted`);
    this.checkConsumer();
  }

  clearProblems(): void {
    this.followed.clearProblem();
    this.host.reconnector.problems.clear(this);
    this.notices.clearPause();
    this.ackPendingLimit.clear();
  }

  /** Otherwise the next member would have to wait for the pin to time out. */
  async unpin(): Promise<void> {
    if (this.stream === undefined || !this.host.isReady()) return;
    await this.host.api.unpinConsumer(this.stream.name, this.consumer, priorityGroup).catch(() => undefined);
  }

  /** Call it after the subscription has nakked its unacked events. Never rejects. */
  async leave(unackedCount: number): Promise<void> {
    const { skipped, host } = this;
    // No later subscription can see these gaps. A shutdown does not wait for the reply.
    if (skipped?.needsCheck === true && host.isReady())
      host.api.streamInfo(this.streamName).then(
        (stream) => this.request.onLost?.(skipped.takeLost(stream)),
        () => undefined,
      );
    if (this.request.durableName === undefined) await this.remove(unackedCount);
    else await this.keepDeferred();
    this.subscription.group?.removeReader(this.consumer, this.expectedDeliveries);
  }

  private async findConsumer(): Promise<void> {
    const { api, clientId, clock } = this.host;
    const { request, followed } = this;
    const isFirst = this.stream === undefined;
    const isReading = this.subscription.requests.isOpen();
    this.idleChecks.requireFullCheck();
    const lookup = await followed.reconcile();
    const { stream, consumer: found } = lookup;
    if (!isReading && found !== undefined) this.checkTakeover(found);
    let newStart: NewStart | undefined;
    const startAt = async (): Promise<AbsoluteStart> => {
      newStart = await followed.findStart(lookup);
      return newStart.startAt;
    };
    const target = {
      stream: stream.config,
      consumer: this.consumer,
      clientId,
      inbox: this.subscription.inboxName,
      group: this.subscription.group,
    };
    const { consumer, isNew } = await openConsumer(api, { ...target, after: followed.consumerCreatedAt }, request, {
      found,
      startAt,
      isReading,
      clock,
      isExternal: this.host.hasExternalConsumers,
      wantsPendingNow: (info) => this.wantsPendingNow(info, isFirst),
    });
    assertPinningSupported(consumer, request);
    // A deletion is reported even if a peer was the first to create the replacement.
    if (newStart?.warning !== undefined && (isNew || lookup.hasDeleted === true))
      this.notices.warn(newStart.warning.reason, newStart.warning.advice);
    this.subscription.requests.applyLimits(consumer.config);
    if (isFirst) this.notices.reportLimits(consumer.config);
    this.notices.recordPause(
      consumer.paused === true ? consumer.config.pause_until : undefined,
      getServerTimeMs(consumer),
    );
    // A pinned client holds its deferred events, so the pipeline reports them.
    if (request.singleActive !== true && !this.subscription.isClosed())
      this.ackPendingLimit.check(consumer, this.subscription.requests.unackedCount());
    followed.follow(lookup, consumer, { isCreatedHere: isNew, isReading });
    this.subscription.acks.follow(stream.config.name, consumer);
    this.wasSoleReader = getSoleReader(consumer.config) === clientId;
    this.hadEvents ??= hasEvents(consumer);
    if (!isReading && !isFirst)
      this.hasDeliveredElsewhere ||= consumer.delivered.consumer_seq > this.expectedDeliveries;
    if (!isReading) this.expectedDeliveries = consumer.delivered.consumer_seq;
    this.stream = stream.config;
    if (isFirst) this.onFirstBind(consumer);
    if (!followed.isFollowingMove) this.idleChecks.recordFullCheck(stream, consumer);
    await this.reportLost(stream, consumer, isReading, isFirst);
  }

  private async reportLost(
    stream: StreamInfo,
    consumer: ConsumerInfo,
    isReading: boolean,
    isFirst: boolean,
  ): Promise<void> {
    const { skipped } = this;
    if (skipped === undefined) return;
    const gaps = skipped.check(stream, consumer, isReading);
    // The consumer was read before the stream, and may have sent the dropped events in between.
    const isBehind = (isFirst || skipped.hasReachedLimit(stream)) && skipped.findUnsent(stream, consumer) !== undefined;
    const request = isBehind ? this.host.api.consumerInfo(stream.config.name, this.consumer) : undefined;
    const later = await request?.catch(() => undefined);
    const unsent = later === undefined ? undefined : skipped.findUnsent(stream, later);
    if (unsent !== undefined && skipped.hasReachedLimit(stream)) gaps.push(unsent);
    else if (unsent !== undefined && isFirst) this.request.onRemoved?.(unsent);
    this.request.onLost?.(gaps);
  }

  /** An instance that starts while the sole reader is disconnected assumes a crash, and recovers the pending events. */
  private checkTakeover({ config }: ConsumerInfo): void {
    const reader = getSoleReader(config);
    if (!this.wasSoleReader || reader === undefined || reader === this.host.clientId) return;
    this.subscription.acks.expireAckWaits();
    this.request.onTakenOver?.();
  }

  private onFirstBind(consumer: ConsumerInfo): void {
    const { group, resequencer } = this.subscription;
    this.idleChecks.start(this.followed.lastSequence);
    this.hadPendingEvents = consumer.num_ack_pending > 0;
    // If this instance has just joined others, the pending events are theirs.
    if (!this.isFirstReader || group?.hasPeers !== true) resequencer?.start(consumer);
  }

  /** A new process recovers all pending events. After a reconnect or a pause, only a loss in transit calls for that. */
  private wantsPendingNow(consumer: ConsumerInfo, isFirst: boolean): boolean {
    if (isFirst && this.isFirstReader) return true;
    return (!isFirst || this.request.isOrdered === true) && this.hasMissedDeliveries(consumer);
  }

  private hasMissedDeliveries({ delivered, num_waiting: waitingCount }: ConsumerInfo): boolean {
    if (this.subscription.isStopping()) return false;
    // An open pull request would get the same events over and over while the ack wait is shortened.
    return delivered.consumer_seq > this.expectedDeliveries && waitingCount === 0 && this.isOnlyReaderHere();
  }

  private isOnlyReaderHere(): boolean {
    return this.subscription.group === undefined || this.subscription.group.countReaders(this.consumer) === 1;
  }

  /** Keeps the next start from recovering pending events, since that would end the delays of deferred ones. */
  private async keepDeferred(): Promise<void> {
    const { stream, host } = this;
    const { group, acks, resequencer } = this.subscription;
    const mayHaveDeferred = (this.hadPendingEvents && resequencer?.isComplete !== true) || acks.hasDeferred;
    if (stream === undefined || !mayHaveDeferred || !this.isOnlyReaderHere() || !host.isReady()) return;
    await group
      ?.runIfAlone(() => keepPendingEventsDeferred(host.api, stream.name, this.consumer))
      ?.catch(() => undefined);
  }

  /**
   * Deletes a consumer without a durable name when its last client leaves. If that fails, its inactive threshold
   * removes it.
   */
  private async remove(unackedCount: number): Promise<void> {
    const { stream, consumer } = this;
    if (stream === undefined || !this.host.isReady()) return;
    // No single member knows the position of the whole group. But with another `startAt`, members that restart during
    // the pause expect the history, which a kept consumer would skip.
    if (this.startsAtNew && this.request.isGroupPaused?.() === true && this.hasOtherMembers) return;
    const { api } = this.host;
    try {
      if (this.request.queueGroup !== undefined) {
        const info = await api.consumerInfo(stream.name, consumer);
        if (!hasLeader({ config: stream }, info) || info.num_waiting > 0 || info.num_ack_pending > unackedCount) return;
      }
      await api.deleteConsumer(stream.name, consumer);
    } catch {
      // The consumer is already gone, or the server does not respond.
    }
  }
}
