import { nsPerMs } from '../../core/util/clock.js';
import type { Clock } from '../clock/clock.js';
import type { ConsumerConfig } from './consumer-config.js';
import { DueTimer } from './due-timer.js';
import type { MessageLog, StoredMessage } from './message-log.js';

/** A consumer's unacked deliveries and its redelivery queue. */
export class UnackedEvents {
  private readonly pending = new Map<number, Pending>();
  /** Sent before any new message, in this order. */
  private redeliveries: number[] = [];
  private readonly deliveryCounts = new Map<number, number>();
  private deliveryNumber = 1;
  private last: Position;
  private floor: Position;
  private readonly timer: DueTimer;

  constructor(
    private readonly host: UnackedEventsHost,
    firstSequence: number,
  ) {
    this.last = before(firstSequence);
    this.floor = this.last;
    this.timer = new DueTimer(host.clock, () => this.check());
  }

  get count(): number {
    return this.pending.size;
  }

  get redeliveryCount(): number {
    return this.redeliveries.length;
  }

  /** Events that were sent more than once. */
  get redeliveredCount(): number {
    return this.deliveryCounts.size;
  }

  /** The last delivery. */
  get lastSent(): Position {
    return this.last;
  }

  /** Everything up to here is acked. */
  get ackFloor(): Position {
    return this.floor;
  }

  /** The number of the next delivery. */
  get nextDelivery(): number {
    return this.deliveryNumber;
  }

  has(sequence: number): boolean {
    return this.pending.has(sequence);
  }

  /** Clears all state and restarts at a sequence. */
  beginAt(sequence: number): void {
    this.pending.clear();
    this.deliveryCounts.clear();
    this.redeliveries = [];
    this.deliveryNumber = 1;
    this.last = before(sequence);
    this.floor = this.last;
  }

  /** Stops the timer until the next `check()`. */
  suspend(): void {
    this.timer.cancel();
  }

  takeRedelivery(): FoundEvent | undefined {
    for (let sequence = this.redeliveries.shift(); sequence !== undefined; sequence = this.redeliveries.shift()) {
      const message = this.host.log.get(sequence);
      if (message === undefined || !this.pending.has(sequence)) continue;
      if (!this.isGivenUp(sequence)) return { message, deliveries: this.getDeliveryCount(sequence) + 1 };
    }
    return undefined;
  }

  /** No pull request could take the message: returns it to the head of the queue. */
  putFirst(sequence: number): void {
    this.redeliveries.unshift(sequence);
  }

  recordSent(sequence: number, deliveries: number): void {
    if (deliveries > 1) this.deliveryCounts.set(sequence, deliveries);
    this.last = { consumer_seq: this.deliveryNumber, stream_seq: Math.max(sequence, this.last.stream_seq) };
    const { ack_policy: policy } = this.host.config();
    // A durable source has stored the message by now.
    if (policy === 'none' || policy === 'flow_control') this.floor = this.last;
    else this.await(sequence);
    this.deliveryNumber += 1;
  }

  /** The pending sequences up to and including this one. */
  upTo(sequence: number): number[] {
    return [...this.pending.keys()].filter((one) => one <= sequence);
  }

  /** With the ack policy `all`. */
  ackedUpTo(position: Position): void {
    this.floor = position;
  }

  /** Forgets a delivery; returns false if there is none. */
  settle(sequence: number): boolean {
    const settled = this.pending.get(sequence);
    if (settled === undefined) return false;
    this.pending.delete(sequence);
    this.deliveryCounts.delete(sequence);
    if (this.redeliveries.length > 0) this.redeliveries = this.redeliveries.filter((one) => one !== sequence);
    // They are in the order of their first deliveries.
    const [oldest] = this.pending;
    if (oldest === undefined) this.floor = this.last;
    else if (settled.consumerSequence === this.floor.consumer_seq + 1)
      this.floor = { consumer_seq: oldest[1].consumerSequence - 1, stream_seq: oldest[0] - 1 };
    return true;
  }

  nak(sequence: number, delayMs: number): void {
    const pending = this.pending.get(sequence);
    if (pending === undefined) return;
    this.redeliveries = this.redeliveries.filter((one) => one !== sequence);
    if (delayMs === 0) {
      this.redeliveries.push(sequence);
      this.host.onDue();
      return;
    }
    const nowMs = this.host.clock.nowMs();
    pending.sinceMs = nowMs + delayMs - this.ackWaitMs(sequence);
    this.timer.setSooner(nowMs + delayMs);
  }

  /** Restarts the ack wait. */
  extend(sequence: number): void {
    const pending = this.pending.get(sequence);
    if (pending !== undefined) pending.sinceMs = this.host.clock.nowMs();
  }

  /** Queues messages whose ack wait has expired for redelivery. */
  check(): void {
    const nowMs = this.host.clock.nowMs();
    const waiting = new Set(this.redeliveries);
    const due: number[] = [];
    let nextMs = Infinity;
    for (const [sequence, { sinceMs }] of [...this.pending]) {
      if (waiting.has(sequence)) continue;
      const dueMs = sinceMs + this.ackWaitMs(sequence);
      if (dueMs > nowMs) nextMs = Math.min(nextMs, dueMs);
      else if (!this.isGivenUp(sequence)) due.push(sequence);
    }
    this.timer.set(nextMs === Infinity ? undefined : nextMs);
    if (due.length === 0) return;
    this.redeliveries.push(...due.sort((one, other) => one - other));
    this.host.onDue();
  }

  /** When the last ack wait expires. */
  lastDueMs(): number {
    return Math.max(...[...this.pending].map(([sequence, { sinceMs }]) => sinceMs + this.ackWaitMs(sequence)));
  }

  private getDeliveryCount(sequence: number): number {
    return this.deliveryCounts.get(sequence) ?? 1;
  }

  /** A message that has reached `max_deliver` is not redelivered, even though it is unacked. */
  private isGivenUp(sequence: number): boolean {
    const { max_deliver: maxDeliver } = this.host.config();
    const deliveries = this.getDeliveryCount(sequence);
    if (maxDeliver <= 0 || deliveries < maxDeliver) return false;
    this.host.onGivenUp(sequence, deliveries);
    this.settle(sequence);
    return true;
  }

  private await(sequence: number): void {
    const known = this.pending.get(sequence);
    const sinceMs = this.host.clock.nowMs();
    if (known === undefined) this.pending.set(sequence, { consumerSequence: this.deliveryNumber, sinceMs });
    else known.sinceMs = sinceMs;
    this.timer.setSooner(sinceMs + this.ackWaitMs(sequence));
  }

  private ackWaitMs(sequence: number): number {
    const { ack_wait: ackWait = 0, backoff = [] } = this.host.config();
    const tried = this.getDeliveryCount(sequence) - 1;
    const waitMs = (backoff[Math.min(tried, backoff.length - 1)] ?? ackWait) / nsPerMs;
    // An ack wait this short means "redeliver now", even while a virtual clock is stopped.
    return waitMs <= 1 ? 0 : waitMs;
  }
}

interface UnackedEventsHost {
  readonly clock: Clock;
  readonly log: MessageLog;
  config(): ConsumerConfig;
  /** A message has reached `max_deliver`. */
  onGivenUp(sequence: number, deliveries: number): void;
  /** Redeliveries are ready. */
  onDue(): void;
}

/** A message to deliver, with its delivery count including this delivery. */
export interface FoundEvent {
  readonly message: StoredMessage;
  readonly deliveries: number;
}

/** A consumer sequence and a stream sequence. */
interface Position {
  readonly consumer_seq: number;
  readonly stream_seq: number;
}

interface Pending {
  readonly consumerSequence: number;
  /** When its ack wait began. */
  sinceMs: number;
}

const before = (sequence: number): Position => ({ consumer_seq: 0, stream_seq: sequence - 1 });
