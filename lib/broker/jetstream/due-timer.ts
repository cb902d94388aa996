import type { Clock, ClockTimer, TimerPurpose } from '../clock/clock.js';

/** A reusable timer that is set to an absolute time. */
export class DueTimer {
  private timer: ClockTimer | undefined;
  private dueMs = Infinity;

  constructor(
    private readonly clock: Clock,
    private readonly onDue: () => void,
    private readonly purpose?: TimerPurpose,
  ) {}

  /** `undefined` cancels the timer. */
  set(dueMs: number | undefined): void {
    if (dueMs === this.dueMs) return;
    this.cancel();
    if (dueMs === undefined || dueMs === Infinity) return;
    this.dueMs = dueMs;
    const fire = (): void => {
      this.cancel();
      this.onDue();
    };
    this.timer = this.clock.after(dueMs - this.clock.nowMs(), fire, this.purpose);
  }

  setSooner(dueMs: number): void {
    if (dueMs < this.dueMs) this.set(dueMs);
  }

  cancel(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.dueMs = Infinity;
  }
}
