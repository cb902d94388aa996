import type { DriverMessage } from '../driver/driver.js';
import type { StoredRetry } from '../driver/waiting-stream.js';
import type { FailureTally } from './failures/outage-detector.js';
import { ackedOnArrival } from './sources.js';
import type { PendingMessage, Source } from './sources.js';

/**
 * What a handler knows about one event, across its deliveries. A message that arrives again while the event is here
 * renews its delivery, so deliveries never overlap. contributing/event-path.md has a diagram of the states.
 *
 * A delivery begins when the event is admitted, and lasts until `endDelivery()`; the server also counts each renewal as one.
 * A run is one start by the scheduler, which calls the handler once unless a gate skips or repeats the call. A try is the
 * number of a run within its delivery.
 *
 * Other classes read the fields, and change them only through the methods.
 */
export class TrackedEvent implements PendingMessage {
  state: EventState = 'queued';
  /** When its last hold ended, or will end. */
  dueAtMs = -Infinity;
  /** The number of runs in this delivery. */
  tries = 0;
  /** Arrivals that the server counts as deliveries but that are no failures: no handler ran, or the failure was waived. */
  discounted = 0;
  /** An upper bound on earlier runs, if the event store has counted them. */
  maxRunsBefore = Infinity;
  /** The last failed delivery. */
  failure: Failure | undefined = undefined;
  /** Its retry record, as last read or written here. */
  storedRetry: StoredRetry | undefined = undefined;
  /** Its key, with the option `perKey`. */
  key: string | undefined = undefined;
  /** How many of its runs here have returned without an ack since its last failure. */
  unackedRuns = 0;
  /** Since when its handler has been returning without an ack. */
  unackedSinceMs: number | undefined = undefined;
  /** How long its newest arrival may have waited in the socket of a blocked process. That counts against its ack wait. */
  unreadMs = 0;
  private settled: boolean;
  private ackWaitFromMs: number;
  /** The tries of earlier deliveries that ended while a retry was waiting. */
  private carriedTries = 0;
  private timeoutCount = 0;
  /** If it has not been redelivered here by then, another member of the queue group has it. */
  private expectedUntilMs = -Infinity;

  constructor(
    /** The newest arrival. Older ones may belong to a session that has ended. */
    public message: DriverMessage,
    public source: Source,
    public arrivedAtMs: number,
    private readonly owner: EventOwner,
  ) {
    this.settled = source.kind === 'ackedOnArrival';
    this.ackWaitFromMs = arrivedAtMs;
  }

  /** Whether it is waiting or running in this process. */
  get isHere(): boolean {
    return this.state === 'queued' || this.state === 'running' || this.state === 'held';
  }

  get ackDeadlineMs(): number {
    return this.ackWaitFromMs + this.owner.ackWaitMs;
  }

  /**
   * How late its redelivery may be. Each resumption of a durable adds an ack wait; their number is unknown, since the server
   * counts other redeliveries too.
   */
  get postponementMs(): number {
    if (this.message.isResumed !== true) return 0;
    return this.owner.ackWaitMs * (this.message.redeliveryCount > 1 ? 2 : 1);
  }

  /** The message that the server would redeliver. A parked event has none. */
  get pending(): PendingMessage | undefined {
    return this.source.kind === 'delivered' ? this : this.source.carrier;
  }

  /** The message to match against `dead-letters add`. For a replayed event, it is the message on the replay subject. */
  get storedMessage(): DriverMessage {
    return this.source.carrier?.message ?? this.message;
  }

  /**
   * The runs that count against `retry.attempts`. If a delivery ends before its last retry, the next delivery continues
   * the count. Otherwise an event whose retries never fit into one ack wait would never be given up.
   */
  get attempts(): number {
    return this.tries + this.carriedTries;
  }

  /** Whether its handler has run here before, in this delivery or an earlier one. */
  get hasRun(): boolean {
    return this.tries > 0 || this.failure !== undefined || this.unackedSinceMs !== undefined;
  }

  /** Whether more than one of its runs here has exceeded `timeoutMs`. */
  get keepsTimingOut(): boolean {
    return this.timeoutCount > 1;
  }

  /** Whether it was acked, by the pipeline or by the handler. */
  isSettled(): boolean {
    return this.settled;
  }

  /** False if a server that lost its state has given the same sequence to another message. */
  isSameMessage({ timestampNs }: DriverMessage): boolean {
    return this.message.timestampNs === timestampNs;
  }

  /** How long it may still wait here before another process may receive it. */
  ackWaitLeftMs(nowMs: number): number {
    return (this.pending?.ackDeadlineMs ?? Infinity) - nowMs;
  }

  /** Whether it has failed or is unacked, and no other member seems to have taken it. */
  isExpected(nowMs: number): boolean {
    return this.expectedUntilMs > nowMs;
  }

  /** Restarts the wait for its redelivery, which includes any delay that its handler asked for. */
  expectRedelivery(nowMs: number, deferMs = this.failure?.deferMs): void {
    this.expectedUntilMs = nowMs + redeliveryTimeoutMs(this.owner.ackWaitMs, deferMs);
  }

  /** Begins the next delivery of an event that is not here. */
  redeliver(message: DriverMessage, source: Source, nowMs: number): void {
    this.state = 'queued';
    this.message = message;
    this.source = source;
    this.arrivedAtMs = this.ackWaitFromMs = nowMs;
    this.unreadMs = 0;
    this.tries = 0;
    this.maxRunsBefore = Infinity;
  }

  /** The message has arrived again while the event is here. */
  renew(message: DriverMessage, nowMs: number, unreadMs = 0): void {
    this.discount();
    this.message = message;
    this.arrivedAtMs = nowMs;
    this.backdate(unreadMs);
    if (this.settled) message.ack();
    this.owner.onRenewed(this);
  }

  /** Its ack wait began this long before its newest arrival. */
  backdate(unreadMs: number): void {
    this.unreadMs = unreadMs;
    this.ackWaitFromMs = this.arrivedAtMs - unreadMs;
  }

  /** The server has restarted the ack wait at this time. */
  extended(fromMs: number): void {
    if (fromMs <= this.ackWaitFromMs) return;
    this.ackWaitFromMs = fromMs;
    this.owner.onRenewed(this);
  }

  /** The server has ended the ack wait early. */
  endAckWait(nowMs: number): void {
    this.ackWaitFromMs = Math.min(this.ackWaitFromMs, nowMs - this.owner.ackWaitMs);
  }

  /** Excludes one arrival from the count of failed deliveries. */
  discount(): void {
    this.discounted += 1;
  }

  /** Takes over the count of the instance that has released the event. */
  discountUpTo(discounted: number): void {
    this.discounted = Math.max(this.discounted, discounted);
  }

  setMaxRunsBefore(count: number): void {
    this.maxRunsBefore = count;
  }

  setStoredRetry(stored: StoredRetry | undefined): void {
    this.storedRetry = stored;
  }

  setKey(key: string | undefined): void {
    this.key = key;
  }

  start(): void {
    this.state = 'running';
    this.tries += 1;
  }

  queue(): void {
    this.state = 'queued';
  }

  hold(untilMs: number): void {
    this.state = 'held';
    this.dueAtMs = untilMs;
  }

  /** @param isExpected - false if its source is not `delivered`, or if the event store is down, which is reported separately */
  failed(failure: Failure, isExpected: boolean, nowMs: number): void {
    this.failure = failure;
    this.carriedTries = 0;
    this.unackedRuns = 0;
    this.unackedSinceMs = undefined;
    if (isExpected) this.expectRedelivery(nowMs);
    else this.expectedUntilMs = -Infinity;
  }

  timedOut(): void {
    this.timeoutCount += 1;
  }

  returnedWithoutAck(nowMs: number): void {
    if (!this.isExpected(nowMs)) this.unackedSinceMs = undefined;
    this.unackedSinceMs ??= nowMs;
    this.unackedRuns += 1;
    this.expectRedelivery(nowMs, 0);
  }

  /** A delivery without a run is not a failure. If it ends while a retry waits, the next delivery continues its tries. */
  endDelivery(): void {
    if (this.tries === 0) this.discount();
    else if (this.state !== 'running') this.carriedTries += this.tries;
    if (this.settled) this.state = 'done';
    else this.state = this.unackedSinceMs === undefined ? 'awaitingRedelivery' : 'awaitingAck';
  }

  /** Thousands of events may await redelivery for days, and each message keeps its whole network buffer in memory. */
  dropPayload(): void {
    if (this.isHere || this.settled) return;
    const { subject, sequence, timestampNs, redelivered, redeliveryCount, isResumed, pullRedelivery } = this.message;
    const kept = { subject, sequence, timestampNs, redelivered, redeliveryCount, isResumed, pullRedelivery };
    this.message = { ...noPayload, ...kept };
  }

  /** Acks it ahead of its run. Returns false if its session has ended, since the server then redelivers it. */
  ackBeforeRun(): boolean {
    if (this.source.kind === 'ackedOnArrival') return true;
    if (!this.message.ack()) return false;
    this.settled = true;
    this.owner.onAcked(this, true);
    // This must follow `onAcked()`, which records only delivered events as handled.
    this.source = ackedOnArrival;
    return true;
  }

  /**
   * Idempotent. Never throws.
   * @param message - the arrival to ack if the event is not here
   */
  ack(message = this.message): void {
    if (this.settled) return;
    this.settled = true;
    this.failure = undefined;
    this.unackedSinceMs = undefined;
    if (!this.isHere) {
      this.state = 'done';
      this.message = message;
    }
    const isSent = this.message.ack();
    this.owner.onAcked(this, isSent);
  }
}

/**
 * - `queued`: it waits for the scheduler, whatever the reason.
 * - `held`: it waits here for the time of its retry.
 * - `running`: its deserializer, handler or transaction runs, or its failure is being handled.
 * - `awaitingAck`: its handler has returned without an ack, which the app may still send.
 * - `awaitingRedelivery`: it is left at its source.
 */
type EventState = 'queued' | 'held' | 'running' | 'awaitingAck' | 'awaitingRedelivery' | 'done';

/** Shared by all events of a pipeline. */
export interface EventOwner {
  readonly ackWaitMs: number;
  /** @param isSent - false if the session or subscription has ended */
  onAcked(event: TrackedEvent, isSent: boolean): void;
  /** Called when its ack wait restarts. */
  onRenewed(event: TrackedEvent): void;
}

export interface Failure {
  /** When it began to fail, or to be deferred, by the delivery clock. */
  readonly sinceMs: number;
  /** When this delivery failed. */
  readonly atMs: number;
  /** Failed deliveries by the count of this process or of the server. */
  readonly deliveries: number;
  /** The wait that the handler asked for. Unit: milliseconds. */
  readonly deferMs: number | undefined;
  /** The earliest time for the next run, unless the server keeps the delay. */
  readonly notBeforeMs: number | undefined;
  /** False if the server keeps its delay, and sends other events meanwhile. */
  readonly holdsCredit: boolean;
  /** Set if this process will not run it again, since it cannot succeed and there is no `deadLetter`. */
  readonly givenUp: { readonly error: unknown } | undefined;
  /** The start of the last error, for operators. */
  readonly lastError: string;
  /** With the option `sparesOutages`. */
  readonly tally: FailureTally | undefined;
}

/** How long after the end of the ack wait a redelivery may take to arrive. */
export const redeliveryDelayMs = 500;

/** After this long without a redelivery, another member must have an unacked event. */
export function redeliveryTimeoutMs(ackWaitMs: number, deferMs = 0): number {
  return ackWaitMs * 2 + deferMs;
}

/** Compares timestamps first, because a server that lost its store gives low sequences to newer events. */
export function byTime({ message: a }: TrackedEvent, { message: b }: TrackedEvent): number {
  return a.timestampNs - b.timestampNs || a.sequence - b.sequence;
}

const noPayload = { data: Buffer.alloc(0), headerText: '', native: undefined, ack: () => false };
