import { queueMicrotask } from '../clock.js';
import type { Clock } from '../clock.js';

/**
 * Timestamps arrivals. All events of one socket read share a timestamp, including those that wait behind synchronous
 * handlers. Reading the clock once per read also matters on the hot path.
 */
export class ArrivalTime {
  private atMs: number | undefined = undefined;

  constructor(
    private readonly clock: Clock,
    /** Called after all events of a read have been dispatched. */
    private readonly onTickEnd: () => void,
  ) {}

  nowMs(): number {
    if (this.atMs === undefined) {
      this.atMs = this.clock.nowMs();
      queueMicrotask(this.endTick);
    }
    return this.atMs;
  }

  /** Whether the read with this timestamp is still being dispatched. */
  isNow(arrivedAtMs: number): boolean {
    return arrivedAtMs === this.atMs;
  }

  private readonly endTick = (): void => {
    this.atMs = undefined;
    this.onTickEnd();
  };
}
