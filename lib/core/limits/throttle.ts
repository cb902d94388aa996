import { maxTimerMs } from '../options/bounds.js';
import type { Clock } from '../util/clock.js';
import type { Limit, LimitUser } from './limit.js';

/** Lets nothing start until a delay is over, as `RetryLaterException` with `throttle` asks. It has a single user. */
export class Throttle implements Limit {
  readonly burst = Infinity;
  private endsAtMs = -Infinity;
  private cancelTimer: (() => void) | undefined;

  constructor(private readonly clock: Clock) {}

  get mayOutlastAckWait(): boolean {
    return this.leftMs > 0;
  }

  get leftMs(): number {
    return Math.max(0, this.endsAtMs - this.clock.nowMs());
  }

  /** A shorter delay does not end a longer one. */
  start(delayMs: number): void {
    this.endsAtMs = Math.max(this.endsAtMs, this.clock.nowMs() + delayMs);
  }

  tryTake(user: LimitUser): boolean {
    const { leftMs } = this;
    if (leftMs === 0) {
      this.cancel();
      return true;
    }
    this.cancelTimer ??= this.clock.after(Math.min(Math.ceil(leftMs), maxTimerMs), () => {
      this.cancelTimer = undefined;
      if (this.tryTake(user)) user.onAvailable();
    });
    return false;
  }

  cancel(): void {
    this.cancelTimer?.();
    this.cancelTimer = undefined;
  }
}
