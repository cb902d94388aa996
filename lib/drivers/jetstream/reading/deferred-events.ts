import { maxTimerMs } from '../../../core/options/bounds.js';
import type { Clock } from '../../../core/util/clock.js';
import type { PinnedMessage } from './jetstream-message.js';

/**
 * The deferred events of a pinned client. They are held here until they are due. After a delayed nak they would stay
 * pending on the server, and the next pinned client could start nothing until their redelivery.
 */
export class DeferredEvents {
  /** Each with the function that cancels its timer. */
  private readonly events = new Map<PinnedMessage, () => void>();
  private cancelExtending: (() => void) | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly ackWaitMs: number,
  ) {}

  add(message: PinnedMessage, ms: number): void {
    const release = (): void => {
      this.events.delete(message);
      message.release();
    };
    this.events.set(message, this.clock.after(Math.min(ms, maxTimerMs), release));
    if (this.cancelExtending === undefined) this.extendLater();
  }

  /** Removes and returns all events, so that they can be released to another member. */
  takeAll(): PinnedMessage[] {
    const taken = [...this.events.keys()];
    for (const cancel of this.events.values()) cancel();
    this.events.clear();
    this.cancelExtending?.();
    this.cancelExtending = undefined;
    return taken;
  }

  private extendLater(): void {
    this.cancelExtending = this.clock.after(this.ackWaitMs / 3, () => {
      this.cancelExtending = undefined;
      for (const message of this.events.keys()) void message.extend();
      if (this.events.size > 0) this.extendLater();
    });
  }
}
