import { nsPerMs, systemClock } from '../../core/util/clock.js';
import type { StanMonitoring } from '../../stan-monitoring/index.js';

/** The STAN server's clock, which stamped its events. The local clock may be off by hours. */
export class StanClock {
  /** The offset from this process's monotonic clock to the server's time. */
  private aheadMs = 0;

  constructor(private readonly monitoring: StanMonitoring) {}

  /** Synchronizes the offset with the server. */
  async sync(): Promise<void> {
    const { now } = await this.monitoring.serverz();
    this.aheadMs = Date.parse(now) - systemClock.nowMs();
  }

  /** How old an event is, in milliseconds. */
  getAgeMs({ timestampNs }: { readonly timestampNs: number }): number {
    return Math.max(0, systemClock.nowMs() + this.aheadMs - timestampNs / nsPerMs);
  }
}
