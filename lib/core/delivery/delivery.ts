import type { DriverMessage } from '../driver/driver.js';
import type { PendingMessage, Source } from './sources.js';

/**
 * One message for one handler, from its arrival until it is settled or left for redelivery. If the message arrives
 * again meanwhile, the delivery is renewed; there is never a second one.
 */
export class Delivery {
  state: DeliveryState = 'waiting';
  /** How often the handler was started for this delivery. */
  tries = 0;
  /** When the current run started. Recorded only if there are listeners. */
  startedAtMs: number | undefined = undefined;
  /** When its handler or its deserializer started, in real time, while that is running asynchronously. */
  runningSinceMs: number | undefined = undefined;
  /** See {@link HandlerDelivery}. */
  waitsFor: string | undefined = undefined;
  /** See {@link HandlerDelivery}. */
  isAbandoned = false;
  /** See {@link HandlerDelivery}. */
  rollBack: (() => void) | undefined = undefined;
  /** Headers returned by the deserializer. */
  headers: ReadonlyMap<string, string> | undefined = undefined;
  /** Cancels the timer of a held delivery. */
  cancelHold: (() => void) | undefined = undefined;
  /** Called when its ack wait restarts. */
  whenRenewed: (() => void) | undefined = undefined;
  /** The link in `DeliveryQueue`, which alone sets it. */
  nextWaiting: Delivery | undefined = undefined;
  /** Set by the pipeline before the handler runs. */
  predictLastAttempt: ((delivery: Delivery) => boolean) | undefined = undefined;
  /** What `isLastAttempt()` last returned in the current run; undefined if it was not called or made no prediction. */
  announcedAsLast: boolean | undefined = undefined;
  /** Errors thrown during the current run, oldest first. */
  private thrown: unknown[] | undefined = undefined;
  private settled = false;
  private renewalCount = 0;
  private runsBefore = Infinity;

  constructor(
    private latest: DriverMessage,
    private latestArrivedAtMs: number,
    private readonly onAck: (delivery: Delivery, isSent: boolean) => void,
    readonly source: Source,
    private readonly ackWaitMs: number,
  ) {}

  /** The newest arrival of the message. Older ones may belong to a session that has ended. */
  get message(): DriverMessage {
    return this.latest;
  }

  /** When the newest arrival came; the server sends the message again one ack wait later. */
  get arrivedAtMs(): number {
    return this.latestArrivedAtMs;
  }

  isRunning(): boolean {
    return this.state === 'running';
  }

  /** Whether it was acked, by the pipeline or by the handler. */
  isSettled(): boolean {
    return this.settled;
  }

  /** See `StanContext.isLastAttempt()`. */
  isLastAttempt(): boolean {
    return this.predictLastAttempt?.(this) === true;
  }

  get ackDeadlineMs(): number {
    return this.latestArrivedAtMs + this.ackWaitMs;
  }

  /** Undefined if the server has nothing to redeliver. */
  get pending(): PendingMessage | undefined {
    return this.source.kind === 'delivered' ? this : this.source.carrier;
  }

  /** `dead-letters add` applies only to the handler's run of an event that is unacked on the server, or parked. */
  canBeAbandoned(): boolean {
    return this.isRunning() && (this.pending !== undefined || this.rollBack !== undefined) && !this.settled;
  }

  /** False if a server that lost its state has given the same sequence to another message. */
  isSameMessage(message: DriverMessage): boolean {
    return this.latest.timestampNs === message.timestampNs;
  }

  /** Arrivals that did not run the handler. The server counts them as deliveries, but they are not failures. */
  get renewals(): number {
    return this.renewalCount;
  }

  /** An upper bound on earlier runs, if the event store has counted them. */
  get maxRunsBefore(): number {
    return this.runsBefore;
  }

  setRunCount(before: number): void {
    this.runsBefore = before;
  }

  /** Excludes this arrival from the count, because its handler could not be started. */
  discount(): void {
    this.renewalCount += 1;
  }

  renew(message: DriverMessage, nowMs: number): void {
    if (this.state === 'waiting') this.renewalCount += 1;
    this.latest = message;
    this.latestArrivedAtMs = nowMs;
    if (this.settled) message.ack();
    this.whenRenewed?.();
  }

  /** The server has restarted the ack wait at this time. */
  extended(fromMs: number): void {
    if (fromMs <= this.latestArrivedAtMs) return;
    this.latestArrivedAtMs = fromMs;
    this.whenRenewed?.();
  }

  /**
   * How long the current run waited and took; undefined if its start was not recorded. The wait is measured from
   * arrival, even for a retry.
   */
  timingAt(nowMs: number): { waitedMs: number; tookMs: number } | undefined {
    const { startedAtMs, latestArrivedAtMs } = this;
    if (startedAtMs === undefined) return undefined;
    // A redelivery during the run arrives after the start.
    return { waitedMs: Math.max(0, startedAtMs - latestArrivedAtMs), tookMs: nowMs - startedAtMs };
  }

  /** Idempotent. Never throws. */
  ack(): void {
    if (this.settled || this.isAbandoned) return;
    this.settled = true;
    this.onAck(this, this.latest.ack());
  }

  /** See {@link HandlerDelivery}. */
  failedWith(error: unknown): void {
    this.thrown = [...(this.thrown ?? []), error];
  }

  /** Returns and clears the errors recorded by {@link failedWith}. */
  takeThrown(): readonly unknown[] | undefined {
    const { thrown } = this;
    this.thrown = undefined;
    return thrown;
  }

  /** For the ack mode in which the client has acked on arrival. */
  markSettled(): void {
    this.settled = true;
  }
}

/**
 * `waiting` for a slot, `running` in its handler, `held` by a timer, or `gone` from this process (settled, or left for
 * redelivery).
 */
type DeliveryState = 'waiting' | 'running' | 'held' | 'gone';

/** The view of a delivery that the handler and its context get. */
export interface HandlerDelivery {
  readonly message: Omit<DriverMessage, 'ack'>;
  /** Headers returned by the deserializer. */
  readonly headers?: ReadonlyMap<string, string> | undefined;
  readonly source: Source;
  /** What the run is waiting for, if that is not the handler's own code. Health names it if the run hangs. */
  waitsFor?: string | undefined;
  /** True once an operator has dead-lettered the event while this run was hanging. Its result and its ack are ignored. */
  readonly isAbandoned?: boolean;
  /** Set while the handler runs in a transaction of the event store. Fails that transaction without waiting for the handler. */
  rollBack?: (() => void) | undefined;
  ack(): void;
  isSettled(): boolean;
  isLastAttempt(): boolean;
  /** Sets the number of earlier runs as counted by the event store. Only for events delivered by the server. */
  setRunCount?(before: number): void;
  /**
   * Records an error before an interceptor or exception filter replaces it, since the transport only sees the
   * replacement. See `classifyFailure()`.
   */
  failedWith(error: unknown): void;
}
