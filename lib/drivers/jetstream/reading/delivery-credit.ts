import type { Clock } from '../../../core/clock.js';
import type { JetStreamMessage } from './jetstream-message.js';

/**
 * Calculates how many more messages one member may request: `maxInFlight`, minus the unacked and the already requested
 * ones. A message whose ack wait has expired does not count, since the server redelivers it.
 */
export class DeliveryCredit {
  /** The unacked messages in order of arrival, and some settled ones that were not removed yet. */
  private held: JetStreamMessage[] = [];
  private openCount = 0;
  private requestedCount = 0;
  private cancelSweep: (() => void) | undefined;

  constructor(
    private readonly maxInFlight: number,
    private readonly ackWaitMs: number,
    private readonly clock: Clock,
    /** Called when an expired ack wait frees a slot. */
    private readonly onRoom: () => void,
  ) {}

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
   * How many messages to request now. While a pull request is open, returns 0 until a quarter of the slots is free,
   * since a request per ack would double the cost.
   */
  available(): number {
    const room = this.maxInFlight - this.openCount - this.requestedCount;
    if (room <= 0 || (this.requestedCount > 0 && room * 4 < this.maxInFlight)) return 0;
    return room;
  }

  requested(count: number): void {
    this.requestedCount += count;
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
    this.held.push(message);
    if (this.held.length > this.maxInFlight * 2 + 64) this.held = this.held.filter(({ isOpen }) => isOpen);
    if (this.cancelSweep === undefined) this.watch(message);
  }

  settled(message: JetStreamMessage): void {
    message.isOpen = false;
    this.openCount -= 1;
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
      if (message.arrivedAtMs <= overAtMs) this.settled(message);
      else if (oldest === undefined || message.arrivedAtMs < oldest.arrivedAtMs) oldest = message;
    }
    this.held = this.held.filter(({ isOpen }) => isOpen);
    if (oldest !== undefined) this.watch(oldest);
    this.onRoom();
  }
}
