import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import type { Clock } from '../../../core/util/clock.js';
import type { JetStreamMessage } from './jetstream-message.js';

/**
 * Calculates how many more messages one member may request: `maxInFlight`, minus the unacked and the already requested
 * ones, and no more than its handler can start soon. A message whose ack wait has expired does not count, and is requested
 * again whatever the demand, since the handler may be waiting for its redelivery.
 */
export class DeliveryCredit {
  maxInFlight: number;
  /** The unacked messages in order of arrival, and at most as many settled ones. */
  private held: JetStreamMessage[] = [];
  private openCount = 0;
  /** Those of the open messages that count towards `maxInFlight`. */
  private usedCredit = 0;
  private requestedCount = 0;
  private expiredCount = 0;
  private cancelSweep: (() => void) | undefined;

  constructor(
    private readonly request: Pick<DriverSubscriptionRequest, 'maxInFlight' | 'demand'>,
    private readonly ackWaitMs: number,
    private readonly clock: Clock,
    /** Called when an expired ack wait releases credit. */
    private readonly onRoom: () => void,
  ) {
    this.maxInFlight = request.maxInFlight;
  }

  get isRequesting(): boolean {
    return this.requestedCount > 0;
  }

  /** How many requested messages have not arrived. */
  get outstandingCount(): number {
    return this.requestedCount;
  }

  /** Without duplicates, even if an event was delivered twice. */
  unackedSequences(): ReadonlySet<number> {
    return new Set(this.listUnacked().map(({ sequence }) => sequence));
  }

  /**
   * How many messages to request now. While a pull request is open, returns 0 until a quarter of the credit is free,
   * since a request per ack would double the cost.
   */
  available(): number {
    const { request, requestedCount, maxInFlight } = this;
    const free = maxInFlight - this.usedCredit - requestedCount;
    if (free <= 0) return 0;
    const demand = Math.min(request.demand?.() ?? Infinity, maxInFlight);
    // The server serves pull requests in turn, so a request for each expired message would crowd out the other members.
    if (requestedCount === 0) return Math.min(free, Math.max(demand, this.expiredCount));
    const room = Math.min(free, demand - requestedCount);
    return room * 4 < demand ? 0 : Math.max(0, room);
  }

  requested(count: number): void {
    this.requestedCount += count;
    this.expiredCount = Math.max(0, this.expiredCount - count);
  }

  /** This many requested messages will not come. */
  release(count: number): void {
    this.requestedCount = Math.max(0, this.requestedCount - count);
  }

  /** Call it when the open pull requests were lost with their connection or consumer. */
  resetRequested(): void {
    this.requestedCount = 0;
  }

  arrived(message: JetStreamMessage): void {
    if (this.requestedCount > 0) this.requestedCount -= 1;
    this.openCount += 1;
    this.usedCredit += 1;
    this.held.push(message);
    if (this.cancelSweep === undefined) this.watch(message);
  }

  settled(message: JetStreamMessage): void {
    message.isOpen = false;
    this.openCount -= 1;
    this.releaseCredit(message);
    // A message keeps its whole network buffer in memory.
    if (this.held.length > this.openCount * 2) this.held = this.listUnacked();
  }

  releaseCredit(message: JetStreamMessage): void {
    if (message.holdsCredit) this.usedCredit -= 1;
    message.holdsCredit = false;
  }

  listUnacked(): JetStreamMessage[] {
    return this.held.filter(({ isOpen }) => isOpen);
  }

  /** Forgets all messages. */
  clear(): void {
    this.cancelSweep?.();
    this.cancelSweep = undefined;
    this.held = [];
  }

  private watch(oldest: JetStreamMessage): void {
    const leftMs = oldest.arrivedAtMs + this.ackWaitMs - this.clock.nowMs();
    this.cancelSweep = this.clock.after(Math.max(1, Math.ceil(leftMs)), () => this.sweep());
  }

  private sweep(): void {
    this.cancelSweep = undefined;
    const overAtMs = this.clock.nowMs() - this.ackWaitMs;
    let oldest: JetStreamMessage | undefined;
    for (const message of this.held) {
      if (!message.isOpen) continue;
      if (message.arrivedAtMs <= overAtMs) {
        this.settled(message);
        this.expiredCount += 1;
      } else if (oldest === undefined || message.arrivedAtMs < oldest.arrivedAtMs) oldest = message;
    }
    this.held = this.held.filter(({ isOpen }) => isOpen);
    if (oldest !== undefined) this.watch(oldest);
    this.onRoom();
  }
}
