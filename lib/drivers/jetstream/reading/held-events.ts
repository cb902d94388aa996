import type { PinnedMessage } from './jetstream-message.js';

/**
 * The events that a newly pinned client collects until it has all pending ones. The server reports only their number.
 *
 * The previous client's ack can reach the server after the redelivery, as after an election. The held event is then no
 * longer pending, and would be counted in place of a missing one. So an event is unverified once any ack follows it.
 * That includes first deliveries, since a server that has crashed may send an event as new again.
 */
export class HeldEvents {
  readonly messages: PinnedMessage[] = [];
  private unverified: PinnedMessage[] = [];
  /** The next pending count if nothing is acked; `undefined` before the first one. */
  private expectedCount: number | undefined;

  add(message: PinnedMessage): void {
    this.messages.push(message);
    if (this.expectedCount !== undefined && !message.redelivered) this.expectedCount += 1;
  }

  recordPending(count: number, ackFloor: number): void {
    const open = this.messages.filter(({ isOpen }) => isOpen);
    if (this.expectedCount === undefined) this.unverified = open.filter(({ sequence }) => sequence <= ackFloor);
    else if (count < this.expectedCount) this.unverified = open;
    this.expectedCount = count;
  }

  /** Naks the unverified events, so that only the pending ones return. Returns false if there are none. */
  releaseUnverified(): boolean {
    const unverified = this.unverified.splice(0);
    for (const message of unverified) message.release();
    return unverified.length > 0;
  }
}
