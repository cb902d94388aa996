import { queueMicrotask } from '../clock.js';
import type { Clock } from '../clock.js';

/**
 * When events arrived. All events of one read from the socket arrived together, also those that wait while the handlers of
 * others keep the process busy. So the clock is read once for all of them, which a short delivery notices.
 */
export class ArrivalTime {
  private atMs: number | undefined = undefined;

  constructor(
    private readonly clock: Clock,
    /** Called when the events of a read have been taken. */
    private readonly onTickEnd: () => void,
  ) {}

  nowMs(): number {
    if (this.atMs === undefined) {
      this.atMs = this.clock.nowMs();
      queueMicrotask(this.endTick);
    }
    return this.atMs;
  }

  /** Whether what arrived at that time is still being taken. */
  isNow(arrivedAtMs: number): boolean {
    return arrivedAtMs === this.atMs;
  }

  private readonly endTick = (): void => {
    this.atMs = undefined;
    this.onTickEnd();
  };
}
