import type { Clock } from '../clock.js';
import type { DriverMessage } from '../driver/driver.js';
import { IdleSignal } from '../synchronization.js';
import { redeliveryTimeoutMs } from './failure-memory.js';

/** The events whose handler has returned without an ack, which the app may still send, as in the ack mode `'manual'`. */
export class UnackedEvents {
  /** By sequence, in the order of their last run. */
  private readonly events = new Map<number, UnackedEvent>();
  private readonly idle = new IdleSignal(() => this.isEmpty());

  constructor(
    private readonly clock: Clock,
    private readonly ackWaitMs: number,
  ) {}

  isEmpty(): boolean {
    return this.events.size === 0;
  }

  has(sequence: number): boolean {
    return this.events.has(sequence);
  }

  add({ subject, sequence }: DriverMessage): void {
    const nowMs = this.clock.nowMs();
    const sinceMs = this.events.get(sequence)?.sinceMs ?? nowMs;
    this.events.delete(sequence);
    this.events.set(sequence, { subject, sequence, sinceMs, untilMs: nowMs + redeliveryTimeoutMs(this.ackWaitMs) });
    this.prune(nowMs);
  }

  delete(sequence: number): void {
    // Hot path: always empty outside of the ack mode 'manual'.
    if (this.events.size > 0 && this.events.delete(sequence)) this.idle.check();
  }

  oldest(): UnackedEvent | undefined {
    this.prune(this.clock.nowMs());
    let oldest: UnackedEvent | undefined;
    for (const event of this.events.values()) if (event.sinceMs < (oldest?.sinceMs ?? Infinity)) oldest = event;
    return oldest;
  }

  /** Resolves once all of them are acked, which may be never. */
  whenAcked(): Promise<void> {
    this.prune(this.clock.nowMs());
    return this.idle.wait();
  }

  private prune(nowMs: number): void {
    for (const { sequence, untilMs } of this.events.values()) {
      if (untilMs > nowMs) return;
      this.delete(sequence);
    }
  }
}

interface UnackedEvent {
  readonly subject: string;
  readonly sequence: number;
  /** When its first run ended. */
  readonly sinceMs: number;
  /** If it has not been redelivered here by then, another member of the queue group has it. */
  readonly untilMs: number;
}
