import type { DriverMessage } from '../../core/driver/driver.js';

/** Sequences that have not come: from `from` up to, not including, `to`. */
export interface Gap {
  readonly from: number;
  readonly to: number;
}

/**
 * Hands the events of a channel on in the order of their sequences, without a gap. What comes behind one waits until it is
 * closed: in a busy channel at its limit, more would be gone after a new subscription.
 */
export class InOrder {
  private waiting: DriverMessage[] | undefined;

  constructor(
    /** The sequence that is handed on next. */
    public next: number,
    private readonly pass: (message: DriverMessage) => void,
    /** Resolves with false if the gap cannot be closed; then nothing more is handed on. */
    private readonly closeGap: (gap: Gap) => Promise<boolean>,
  ) {}

  take(message: DriverMessage): void {
    const { sequence } = message;
    if (this.waiting !== undefined) this.waiting.push(message);
    else if (sequence > this.next) void this.handleGap(message);
    else if (sequence < this.next) message.ack();
    else {
      this.next += 1;
      this.pass(message);
    }
  }

  private async handleGap(first: DriverMessage): Promise<void> {
    const waiting = (this.waiting = [first]);
    if (!(await this.closeGap({ from: this.next, to: first.sequence }))) return;
    this.next = first.sequence;
    this.waiting = undefined;
    for (const message of waiting) this.take(message);
  }
}
