import type { Limit, LimitUser } from './limit.js';
import type { Throttle } from './throttle.js';

/** The limits of one handler. It takes them in order, and keeps what it has taken while it waits for a later one. */
export class LimitChain {
  /** It joins the limits when it is first needed, so that a handler without limits keeps its fast path. */
  private ownThrottle: Throttle | undefined;
  /** How many of the limits have allowed the next start. */
  private takenCount = 0;
  /** The runs that have yet to release what they took. */
  private readonly holders = new Set<object>();

  constructor(
    private limits: readonly Limit[],
    private readonly user: LimitUser,
    private readonly createThrottle: () => Throttle,
  ) {}

  get isEmpty(): boolean {
    return this.limits.length === 0;
  }

  /** See `Limit`. */
  get burst(): number {
    return this.limits.reduce((count, { burst }) => Math.min(count, burst), Infinity);
  }

  /** See `Limit`. */
  get mayOutlastAckWait(): boolean {
    return !this.isEmpty && this.limits.some((limit) => limit.mayOutlastAckWait);
  }

  get isThrottled(): boolean {
    return (this.ownThrottle?.leftMs ?? 0) > 0;
  }

  /** The limit that the next run has to take next. */
  get next(): Limit | undefined {
    return this.limits[this.takenCount];
  }

  /** @param holder - identifies the run for `release()` */
  tryTake(holder: object): boolean {
    for (; this.takenCount < this.limits.length; this.takenCount += 1)
      if (this.next?.tryTake(this.user) === false) return false;
    this.takenCount = 0;
    this.holders.add(holder);
    return true;
  }

  /** Idempotent. */
  release(holder: object): void {
    if (this.holders.size === 0 || !this.holders.delete(holder)) return;
    for (const limit of this.limits) limit.release?.();
  }

  /**
   * Makes the next run take every limit again. A rate limit's point is not kept for that run, since spending an old point
   * together with new ones would exceed the rate.
   */
  reset(): void {
    this.takenCount = 0;
  }

  /** Like `reset()`, and ends the user's wait. */
  cancel(): void {
    this.reset();
    for (const limit of this.limits) limit.cancel(this.user);
  }

  /** Lets no run start for this long, not even one that has taken some of the limits. */
  throttle(delayMs: number): void {
    if (this.ownThrottle === undefined) {
      this.ownThrottle = this.createThrottle();
      this.limits = [this.ownThrottle, ...this.limits];
    }
    this.ownThrottle.start(delayMs);
    this.cancel();
  }

  /** See `Throttle.end()`. */
  endThrottle(): void {
    this.ownThrottle?.end();
  }
}
