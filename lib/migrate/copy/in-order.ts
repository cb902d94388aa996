import type { DriverMessage } from '../../core/driver/driver.js';

/** Missing sequences, from `from` up to, but excluding, `to`. */
export interface Gap {
  readonly from: number;
  readonly to: number;
}

/**
 * Passes on a channel's events in sequence order. Events after a gap are buffered until it is closed: resubscribing
 * instead would lose more events on a busy channel at its limit.
 */
export class InOrder {
  private waiting: DriverMessage[] | undefined;

  constructor(
    /** The next sequence to pass on. */
    public next: number,
    private readonly pass: (message: DriverMessage) => void,
    /** Resolves with false if the gap cannot be closed, which stops all further events. */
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
