import type { Clock } from '../../../core/clock.js';
import { maxTimerMs } from '../../../core/options/rules.js';
import type { PinnedMessage } from './jetstream-message.js';

/**
 * Events that the only reader of a group is to get again later. They stay here until they are due: if the server kept them,
 * the next reader would wait for them, and begin nothing meanwhile.
 */
export class DeferredEvents {
  /** With what cancels their return. */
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

  /** Returns them, for another reader. */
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
