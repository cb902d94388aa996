import { nsPerMs } from '../../core/util/clock.js';
import { attempt } from './clock.js';
import type { Clock, ClockTimer } from './clock.js';

/** Node fires a timer above 2³¹−1 ms immediately, so longer timers are re-armed in steps. */
const longestDelayMs = 2_147_483_647;
const toleratedDriftMs = 50;

/** The system clock. */
export class RealClock implements Clock {
  /** The wall clock has millisecond resolution; the monotonic clock supplies the fraction. */
  private anchorMs = Date.now();
  private anchorNs = BigInt(this.anchorMs) * BigInt(nsPerMs);
  private anchorMark = performance.now();
  private paused = false;
  private overdue: (() => void)[] = [];

  /** `onFailure` receives the errors of callbacks. */
  constructor(private readonly onFailure: (thrown: unknown) => void) {}

  nowMs(): number {
    return Date.now();
  }

  nowNs(): bigint {
    const mark = performance.now();
    const elapsedMs = mark - this.anchorMark;
    const wallMs = Date.now();
    // This runs for every message and each bigint operation allocates, so convert as late as possible.
    if (Math.abs(wallMs - this.anchorMs - elapsedMs) <= toleratedDriftMs) {
      return this.anchorNs + BigInt(Math.round(elapsedMs * nsPerMs));
    }
    // The wall clock was set, or the machine slept.
    this.anchorMs = wallMs;
    this.anchorNs = BigInt(wallMs) * BigInt(nsPerMs);
    this.anchorMark = mark;
    return this.anchorNs;
  }

  after(delayMs: number, callback: () => void): ClockTimer {
    let handle: NodeJS.Timeout | undefined;
    let cancelled = false;
    const fire = (): void => {
      if (!cancelled) attempt(callback, this.onFailure);
    };
    const wait = (remainingMs: number): void => {
      const stepMs = Math.min(Math.max(remainingMs, 0), longestDelayMs);
      handle = setTimeout(() => {
        if (remainingMs > stepMs) wait(remainingMs - stepMs);
        else if (this.paused) this.overdue.push(fire);
        else fire();
      }, stepMs);
      handle.unref();
    };
    wait(delayMs);
    return {
      cancel: () => {
        cancelled = true;
        clearTimeout(handle);
      },
    };
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    this.paused = false;
    const due = this.overdue;
    this.overdue = [];
    for (const fire of due) fire();
  }
}
