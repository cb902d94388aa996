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
  /** Cancels the timer of a held delivery. */
  cancelHold: (() => void) | undefined = undefined;
  /** Called when its ack wait restarts. */
  whenRenewed: (() => void) | undefined = undefined;
  /** The link in `DeliveryQueue`, which alone sets it. */
  nextWaiting: Delivery | undefined = undefined;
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

  /** Whether it was acked, by the pipeline or by the handler. */
  isSettled(): boolean {
    return this.settled;
  }

  get ackDeadlineMs(): number {
    return this.latestArrivedAtMs + this.ackWaitMs;
  }

  /** Undefined if the server has nothing to redeliver. */
  get pending(): PendingMessage | undefined {
    return this.source.kind === 'delivered' ? this : this.source.carrier;
  }

  /** How long it may still wait here before another process may receive it. */
  ackWaitLeftMs(nowMs: number): number {
    return (this.pending?.ackDeadlineMs ?? Infinity) - nowMs;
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

  /** Idempotent. Never throws. */
  ack(): void {
    if (this.settled) return;
    this.settled = true;
    this.onAck(this, this.latest.ack());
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
