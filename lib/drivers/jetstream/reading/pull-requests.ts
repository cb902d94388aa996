import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import { isOneAtATimeMember } from '../../../core/options/shared-group.js';
import { backoffDelayMs } from '../../../core/util/backoff.js';
import { nsPerMs } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import type { Reconnector } from '../../shared/reconnector.js';
import { classifyPullStatus } from '../connection/api-errors.js';
import { bytesPerRequest } from '../connection/bytes-per-request.js';
import { subscriptionProblem } from '../connection/jetstream-connection.js';
import type { JetStreamWire } from '../connection/outbound-commands.js';
import type { NatsConnection, NatsMessage } from '../connection/vendor-internals.js';
import type { ConsumerConfig, JetStreamApi } from '../connection/jetstream-api.js';
import { DeliveryCredit } from './delivery-credit.js';
import type { JetStreamMessage } from './jetstream-message.js';

export interface RequestHost {
  readonly api: JetStreamApi;
  readonly clock: Clock;
  /** Collects the problems that keep events from being handled. */
  readonly reconnector: Pick<Reconnector, 'report' | 'problems'>;
  /** Flushes the wire first, so that nothing sent on the connection overtakes an ack. */
  connection(): NatsConnection | undefined;
  wire(): JetStreamWire | undefined;
  isReady(): boolean;
}

interface PullListener {
  /** The consumer was deleted, or does not respond. */
  onLost(): void;
  /** Another member of the group is pinned now. */
  onPinLost(): void;
  onLeaderChange(): void;
}

/**
 * How long after the ack wait the server may take to queue a redelivery. A pull that arrives earlier gets the next event
 * instead. Source: nats-server 2.15.2 server/consumer.go (checkPending).
 */
const defaultRedeliveryMarginMs = 500;
const pullExpiresMs = 30_000;
/** The interval of the server's idle heartbeats. */
export const heartbeatMs = 3_000;
/** After this long without a message or heartbeat, the pull request is considered lost. */
const silenceMs = heartbeatMs * 2.5;
const retryBackoff = { delayMs: 250, maxDelayMs: 10_000, jitter: 0 };
const minExpiresMs = 100;
const extraPullExpiresMs = 500;
/** Pull requests that still exceed the consumer's limits after this many corrections are reported as a problem. */
const maxLimitRejections = 5;
const maxImmediateLookups = 3;
/** A shorter limit after a pull request that got exactly one reply, since the account may allow only one. */
const silenceAfterOneMs = heartbeatMs * 1.5;
const silenceAdvice =
  'check that the user may publish to $JS.API.CONSUMER.MSG.NEXT.> and subscribe to its inboxes, and max_waiting of the consumer';
const noRespondersAdvice =
  'check that the consumer has a leader; if JetStream is imported from another account, export $JS.API.> there';
const singleReplyAdvice =
  'if JetStream is imported from another account, export $JS.API.> there with response_type: stream';
/** The status for a pull request with an outdated pin id. */
const pinMismatch = 423;

/** Restricts the pull requests of a member with `singleActive`. */
interface PullPolicy {
  /** The maximum batch size. With 1, at most one pull request is open. */
  readonly maxBatch: number;
  readonly group?: string;
  /** The pin id. */
  readonly id?: string | undefined;
}

/** Sends pull requests for as many events as there is credit for, and monitors the server's heartbeats. */
export class PullRequests {
  private readonly credit: DeliveryCredit;
  private target: { readonly stream: string; readonly consumer: string } | undefined;
  /** The consumer's limits for one pull request. */
  private maxBatch = Infinity;
  private maxBytesPerPull = Infinity;
  private maxExpiresMs = pullExpiresMs;
  /** The number of consecutive pull requests that were rejected or got no reply. */
  private failureCount = 0;
  private lastActivityAtMs = 0;
  /** The batch size of the last pull request, and the heartbeats received since. */
  private lastBatch = 0;
  private heartbeatCount = 0;
  /** The number of consecutive pull requests that got exactly one reply. */
  private singleReplyCount = 0;
  private cancelPause: (() => void) | undefined;
  private policy: PullPolicy = { maxBatch: Infinity };
  private lastPullAtMs = 0;
  /** The pull requests that were sent since none was open. */
  private pullCount = 0;

  constructor(
    private readonly request: Pick<
      DriverSubscriptionRequest,
      'subject' | 'maxInFlight' | 'ackWaitMs' | 'queueGroup' | 'singleActive' | 'demand' | 'redeliveryMarginMs'
    >,
    private readonly inboxName: string,
    private readonly host: RequestHost,
    private readonly listener: PullListener,
  ) {
    const { ackWaitMs, redeliveryMarginMs = defaultRedeliveryMarginMs } = request;
    const creditTimeoutMs = ackWaitMs + (isOneAtATimeMember(request) ? redeliveryMarginMs : 0);
    this.credit = new DeliveryCredit(request, creditTimeoutMs, host.clock, () => this.pull());
  }

  isOpen(): boolean {
    return this.target !== undefined;
  }

  isRequesting(): boolean {
    return this.credit.isRequesting;
  }

  /** The number of distinct unacked events in this process. */
  unackedCount(): number {
    return this.credit.unackedSequences().size;
  }

  msSinceLastPull(): number {
    return this.host.clock.nowMs() - this.lastPullAtMs;
  }

  resizeWindow(count: number): void {
    this.credit.maxInFlight = count;
    this.pull();
  }

  setPolicy(policy: PullPolicy): void {
    this.policy = policy;
  }

  /** How many requested events have not arrived. */
  get outstandingCount(): number {
    return this.credit.outstandingCount;
  }

  /** An upper bound, since a delivery does not say which request it serves. */
  get maxOpenPulls(): number {
    return Math.min(this.pullCount, this.credit.outstandingCount);
  }

  /** Starts pulling from a consumer. */
  open(stream: string, consumer: string): void {
    this.target = { stream, consumer };
    this.lastActivityAtMs = this.host.clock.nowMs();
    this.pull();
  }

  /** Stops pulling, after the open requests were lost with their connection or consumer. */
  close(): void {
    this.target = undefined;
    this.credit.resetRequested();
    this.cancelPause?.();
    this.cancelPause = undefined;
  }

  /** Stops pulling; requested events may still arrive. */
  stopPulling(): void {
    this.target = undefined;
    this.cancelPause?.();
  }

  forgetProblem(): void {
    this.host.reconnector.problems.clear(this.problemName);
  }

  applyLimits({ max_batch: maxBatch = 0, max_expires: maxExpires = 0, max_bytes: maxBytes = 0 }: ConsumerConfig): void {
    this.maxBatch = maxBatch > 0 ? maxBatch : Infinity;
    this.maxBytesPerPull = maxBytes > 0 ? maxBytes : Infinity;
    this.maxExpiresMs = maxExpires > 0 ? Math.min(maxExpires / nsPerMs, pullExpiresMs) : pullExpiresMs;
  }

  arrived(message: JetStreamMessage, nowMs: number): void {
    this.lastActivityAtMs = nowMs;
    this.credit.arrived(message);
    if (this.failureCount > 0) this.served();
  }

  /** Pulls unless a request is already open. */
  pullIfIdle(): void {
    if (!this.credit.isRequesting) this.pull();
  }

  settled(message: JetStreamMessage): void {
    if (!message.isOpen) return;
    this.credit.settled(message);
    this.pull();
  }

  releaseCredit(message: JetStreamMessage): void {
    this.credit.releaseCredit(message);
    this.pull();
  }

  /** Sorted by sequence, because the server redelivers in the order of the naks. */
  listUnacked(): JetStreamMessage[] {
    return this.credit.listUnacked().sort((one, other) => one.sequence - other.sequence);
  }

  /** Like `listUnacked()`, and forgets them. */
  takeUnacked(): JetStreamMessage[] {
    const unacked = this.listUnacked();
    this.credit.clear();
    return unacked;
  }

  /** Handles a status message in the pull inbox. */
  onStatus({ headers }: NatsMessage): void {
    this.lastActivityAtMs = this.host.clock.nowMs();
    if (headers === undefined) return;
    if (headers.code === pinMismatch && this.policy.group !== undefined) {
      this.credit.resetRequested();
      this.listener.onPinLost();
      this.pullLater();
      return;
    }
    const { kind, advice } = classifyPullStatus(headers.code, headers.description);
    if (kind === 'alive') {
      this.onHeartbeat(this.lastActivityAtMs);
      return;
    }
    const unsentCount = Number(headers.get('Nats-Pending-Messages')) || 0;
    this.credit.release(unsentCount);
    if (kind === 'large' && unsentCount >= this.lastBatch) this.pullOne();
    else if (kind === 'over' || kind === 'large') this.pull();
    else if (kind === 'lost') this.reportLost();
    else {
      if (kind === 'limit') this.lowerLimits(headers.description);
      if (kind === 'election') this.listener.onLeaderChange();
      const isStuck = kind === 'setup' || (kind === 'limit' && this.failureCount >= maxLimitRejections);
      if (isStuck) this.reportUnread(headers.description, advice);
      this.credit.resetRequested();
      this.pullLater();
    }
  }

  onHeartbeat(nowMs: number): void {
    this.lastActivityAtMs = nowMs;
    this.heartbeatCount += 1;
    if (this.failureCount > 0) this.served();
  }

  isSilent(): boolean {
    const limitMs = this.singleReplyCount > 0 ? silenceAfterOneMs : silenceMs;
    return this.host.clock.nowMs() - this.lastActivityAtMs >= limitMs;
  }

  checkHeartbeats(): void {
    if (!this.isOpen() || !this.credit.isRequesting || !this.isSilent()) return;
    const replyCount = this.lastBatch - this.credit.outstandingCount + this.heartbeatCount;
    this.singleReplyCount = replyCount === 1 ? this.singleReplyCount + 1 : 0;
    this.failureCount += 1;
    if (this.singleReplyCount > 1) this.reportUnread('each pull request gets only one reply', singleReplyAdvice);
    else if (this.failureCount > 1) this.reportUnread('pull requests get no reply', silenceAdvice);
    this.listener.onLost();
  }

  /** Parses "Exceeded MaxRequestBatch of 50". The consumer was changed after it was opened. */
  private lowerLimits(description: string): void {
    const [, kind, limit] = /MaxRequest(Batch|MaxBytes) of (\d+)/.exec(description) ?? [];
    if (kind === 'Batch') this.maxBatch = Number(limit);
    else if (kind === 'MaxBytes') this.maxBytesPerPull = Number(limit);
    else this.maxExpiresMs = Math.max(minExpiresMs, this.maxExpiresMs / 2);
  }

  private reportUnread(reason: string, advice: string | undefined): void {
    const { subject } = this.request;
    this.host.reconnector.report(
      this.problemName,
      { kind: 'stream', subject },
      subscriptionProblem(subject, reason, advice),
    );
  }

  private get problemName(): string {
    return `events of ${this.inboxName}`;
  }

  /** Call it when a heartbeat or an event shows that pull requests work. */
  private served(): void {
    // One event per request does not mean that the problem is over.
    if (this.singleReplyCount > 1 && this.heartbeatCount < 2) return;
    this.failureCount = 0;
    this.forgetProblem();
  }

  /** The consumer may exist although its pull requests have no responders, so repeated lookups back off. */
  private reportLost(): void {
    if (this.failureCount >= maxImmediateLookups) {
      this.reportUnread('pull requests have no responders', noRespondersAdvice);
      this.backOff(() => this.listener.onLost());
      return;
    }
    this.failureCount += 1;
    this.listener.onLost();
  }

  /** Backs off after a rejected pull request. */
  private pullLater(): void {
    this.backOff(() => this.pull());
  }

  private backOff(retry: () => void): void {
    if (this.cancelPause !== undefined) return;
    const pauseMs = backoffDelayMs(retryBackoff, this.failureCount + 1);
    this.failureCount += 1;
    this.cancelPause = this.host.clock.after(pauseMs, () => {
      this.cancelPause = undefined;
      retry();
    });
  }

  pull(): void {
    if (this.cancelPause !== undefined) return;
    const batch = this.nextBatchSize();
    if (batch > 0) this.sendPull(batch, pullExpiresMs);
  }

  /** Requests events whatever the credit. The request is brief, since it is meant for events that are already due. */
  pullExtra(count = 1): void {
    if (this.cancelPause === undefined) this.sendPull(count, extraPullExpiresMs, { hasHeartbeats: false });
  }

  /** Pulls without `max_bytes`, for an event that exceeds a lowered `max_payload` or the consumer's limit. */
  private pullOne(): void {
    if (this.cancelPause === undefined && this.nextBatchSize() > 0)
      this.sendPull(1, pullExpiresMs, { hasLimit: false });
    this.pull();
  }

  private nextBatchSize(): number {
    const { maxBatch } = this.policy;
    return maxBatch === 1 && this.credit.isRequesting ? 0 : Math.min(this.credit.available(), maxBatch);
  }

  /** Sends one pull request, reduced to the consumer's limits. A short one needs no heartbeats. */
  sendPull(wantedBatch: number, wantedExpiresMs: number, { hasLimit = true, hasHeartbeats = true } = {}): void {
    const { target, policy } = this;
    if (target === undefined || !this.host.isReady()) return;
    const batch = Math.min(wantedBatch, this.maxBatch);
    const expiresMs = Math.min(wantedExpiresMs, this.maxExpiresMs);
    const request = {
      batch,
      expires: Math.floor(expiresMs * nsPerMs),
      ...(hasLimit && { max_bytes: Math.min(bytesPerRequest(this.host.connection()), this.maxBytesPerPull) }),
      ...(hasHeartbeats && { idle_heartbeat: Math.floor(Math.min(heartbeatMs, expiresMs / 2) * nsPerMs) }),
      ...(policy.group !== undefined && { group: policy.group, id: policy.id }),
    };
    try {
      const subject = this.host.api.nextSubject(target.stream, target.consumer);
      this.host.connection()?.publish(subject, JSON.stringify(request), { reply: this.inboxName });
      this.lastPullAtMs = this.host.clock.nowMs();
      if (!this.credit.isRequesting) this.lastActivityAtMs = this.lastPullAtMs;
      this.pullCount = this.credit.isRequesting ? this.pullCount + 1 : 1;
      this.credit.requested(batch);
      this.lastBatch = batch;
      this.heartbeatCount = 0;
    } catch {
      // The connection was just lost; pulling resumes after the reconnect.
    }
  }
}
