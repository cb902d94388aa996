import type { DriverMessage } from '../driver/driver.js';
import type { StoredRetry } from '../driver/waiting-stream.js';
import type { FailureTally } from './failures/outage-detector.js';
import { ackedOnArrival } from './sources.js';
import type { PendingMessage, Source } from './sources.js';

/**
 * What a handler knows about one event, across its deliveries. A message that arrives again while the event is here
 * renews its delivery; there is never a second one. CONTRIBUTING.md has a diagram of the states.
 */
export class TrackedEvent implements PendingMessage {
  private current: EventState = 'queued';
  private settled: boolean;
  private ackWaitFromMs: number;
  private heldUntilMs = -Infinity;
  private runCount = 0;
  /** The runs of deliveries that ended while a retry was waiting. */
  private unfinishedRuns = 0;
  private renewalCount = 0;
  private timeoutCount = 0;
  private runsBefore = Infinity;
  private lastFailure: Failure | undefined = undefined;
  private storedRetry: StoredRetry | undefined = undefined;
  private limitKey: string | undefined = undefined;
  private unackedRunCount = 0;
  private returnedAtMs: number | undefined = undefined;
  /** If it has not been redelivered here by then, another member of the queue group has it. */
  private expectedUntilMs = -Infinity;

  constructor(
    private latest: DriverMessage,
    private from: Source,
    private latestAtMs: number,
    private readonly owner: EventOwner,
  ) {
    this.settled = from.kind === 'ackedOnArrival';
    this.ackWaitFromMs = latestAtMs;
  }

  get state(): EventState {
    return this.current;
  }

  /** Whether it is waiting or running in this process. */
  get isHere(): boolean {
    return this.current === 'queued' || this.current === 'running' || this.current === 'held';
  }

  get source(): Source {
    return this.from;
  }

  /** The newest arrival. Older ones may belong to a session that has ended. */
  get message(): DriverMessage {
    return this.latest;
  }

  get arrivedAtMs(): number {
    return this.latestAtMs;
  }

  get ackDeadlineMs(): number {
    return this.ackWaitFromMs + this.owner.ackWaitMs;
  }

  /**
   * How late its redelivery may be. Each resumption of a durable adds an ack wait; their number is unknown, since the server
   * counts other redeliveries too.
   */
  get postponementMs(): number {
    if (this.latest.isResumed !== true) return 0;
    return this.owner.ackWaitMs * (this.latest.redeliveryCount > 1 ? 2 : 1);
  }

  /** When its last hold ended, or will end. */
  get dueAtMs(): number {
    return this.heldUntilMs;
  }

  /** The message that the server would redeliver. A parked event has none. */
  get pending(): PendingMessage | undefined {
    return this.from.kind === 'delivered' ? this : this.from.carrier;
  }

  /** The message that an operator's request names. For a replayed event, that is its dead letter on the replay subject. */
  get storedMessage(): DriverMessage {
    return this.from.carrier?.message ?? this.latest;
  }

  /** How often the handler was started in this delivery. */
  get tries(): number {
    return this.runCount;
  }

  /**
   * The runs that count against `retry.attempts`. A delivery that ends before its last retry is not a failed one, so the
   * next continues its count; otherwise an event whose retries never fit into an ack wait would never be given up.
   */
  get attempts(): number {
    return this.runCount + this.unfinishedRuns;
  }

  /** Whether its handler has run here before, in this delivery or an earlier one. */
  get hasRun(): boolean {
    return this.runCount > 0 || this.lastFailure !== undefined || this.returnedAtMs !== undefined;
  }

  /** Arrivals that did not run the handler. The server counts them as deliveries, but they are not failures. */
  get renewals(): number {
    return this.renewalCount;
  }

  /** An upper bound on earlier runs, if the event store has counted them. */
  get maxRunsBefore(): number {
    return this.runsBefore;
  }

  /** The last failed delivery. */
  get failure(): Failure | undefined {
    return this.lastFailure;
  }

  /** Whether more than one of its runs here has exceeded `timeoutMs`. */
  get keepsTimingOut(): boolean {
    return this.timeoutCount > 1;
  }

  /** Its retry record, as last read or written here. */
  get stored(): StoredRetry | undefined {
    return this.storedRetry;
  }

  /** Its key by the option `perKey`. */
  get key(): string | undefined {
    return this.limitKey;
  }

  /** Since when its handler has been returning without an ack. */
  get unackedSinceMs(): number | undefined {
    return this.returnedAtMs;
  }

  /** How many of its runs here have returned without an ack since its last failure. */
  get unackedRuns(): number {
    return this.unackedRunCount;
  }

  /** Whether it was acked, by the pipeline or by the handler. */
  isSettled(): boolean {
    return this.settled;
  }

  /** False if a server that lost its state has given the same sequence to another message. */
  isSameMessage({ timestampNs }: DriverMessage): boolean {
    return this.latest.timestampNs === timestampNs;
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
  expectRedelivery(nowMs: number, deferMs = this.lastFailure?.deferMs): void {
    this.expectedUntilMs = nowMs + redeliveryTimeoutMs(this.owner.ackWaitMs, deferMs);
  }

  /** Begins the next delivery of an event that is not here. */
  redeliver(message: DriverMessage, source: Source, nowMs: number): void {
    this.current = 'queued';
    this.latest = message;
    this.from = source;
    this.latestAtMs = this.ackWaitFromMs = nowMs;
    this.runCount = 0;
    this.runsBefore = Infinity;
  }

  /** The message has arrived again while the event is here. */
  renew(message: DriverMessage, nowMs: number): void {
    this.discount();
    this.latest = message;
    this.latestAtMs = this.ackWaitFromMs = nowMs;
    if (this.settled) message.ack();
    this.owner.onRenewed(this);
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
    this.renewalCount += 1;
  }

  /** Takes over the `renewals` of the instance that has released the event. */
  discountUpTo(renewals: number): void {
    this.renewalCount = Math.max(this.renewalCount, renewals);
  }

  setRunCount(before: number): void {
    this.runsBefore = before;
  }

  setStored(stored: StoredRetry | undefined): void {
    this.storedRetry = stored;
  }

  setKey(key: string | undefined): void {
    this.limitKey = key;
  }

  start(): void {
    this.current = 'running';
    this.runCount += 1;
  }

  queue(): void {
    this.current = 'queued';
  }

  hold(untilMs: number): void {
    this.current = 'held';
    this.heldUntilMs = untilMs;
  }

  /** @param isExpected - false if the failure does not count against `maxInFlight`, or is reported elsewhere */
  failed(failure: Failure, isExpected: boolean, nowMs: number): void {
    this.lastFailure = failure;
    this.unfinishedRuns = 0;
    this.unackedRunCount = 0;
    this.returnedAtMs = undefined;
    if (isExpected) this.expectRedelivery(nowMs);
    else this.expectedUntilMs = -Infinity;
  }

  timedOut(): void {
    this.timeoutCount += 1;
  }

  returnedWithoutAck(nowMs: number): void {
    if (!this.isExpected(nowMs)) this.returnedAtMs = undefined;
    this.returnedAtMs ??= nowMs;
    this.unackedRunCount += 1;
    this.expectRedelivery(nowMs, 0);
  }

  /** Ends its delivery. */
  leave(): void {
    if (this.runCount === 0) this.discount();
    else if (this.current !== 'running') this.unfinishedRuns += this.runCount;
    if (this.settled) this.current = 'done';
    else this.current = this.returnedAtMs === undefined ? 'awaitingRedelivery' : 'awaitingAck';
  }

  /** Thousands of events may be away for days, and a message keeps its whole network buffer in memory. */
  dropPayload(): void {
    if (this.isHere || this.settled) return;
    const { subject, sequence, timestampNs, redelivered, redeliveryCount, pullRedelivery } = this.latest;
    this.latest = { ...noPayload, subject, sequence, timestampNs, redelivered, redeliveryCount, pullRedelivery };
  }

  /** Acks it ahead of its run. Returns false if its session has ended, since the server then redelivers it. */
  ackBeforeRun(): boolean {
    if (!this.latest.ack()) return false;
    this.settled = true;
    this.owner.onAcked(this, true);
    this.from = ackedOnArrival;
    return true;
  }

  /**
   * Idempotent. Never throws.
   * @param message - the arrival to ack if the event is not here
   */
  ack(message = this.latest): void {
    if (this.settled) return;
    this.settled = true;
    this.lastFailure = undefined;
    this.returnedAtMs = undefined;
    if (!this.isHere) {
      this.current = 'done';
      this.latest = message;
    }
    this.owner.onAcked(this, this.latest.ack());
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

const noPayload = { data: Buffer.alloc(0), headerText: '', native: undefined, ack: () => false };
