import { nsPerMs, systemClock } from '../../core/clock.js';
import type { StanMonitoring } from '../../monitoring/index.js';

/** The clock of the STAN server, by which it has dated its events: this machine's may be wrong by hours. */
export class StanClock {
  /** What the server's clock is ahead of this process's own count of milliseconds. */
  private aheadMs = 0;

  constructor(private readonly monitoring: StanMonitoring) {}

  /** Asks the server what time it is; the answer counts until the next one. */
  async sync(): Promise<void> {
    const { now } = await this.monitoring.serverz();
    this.aheadMs = Date.parse(now) - systemClock.nowMs();
  }

  /** How old an event is, in milliseconds. */
  getAgeMs({ timestampNs }: { readonly timestampNs: number }): number {
    return Math.max(0, systemClock.nowMs() + this.aheadMs - timestampNs / nsPerMs);
  }
}
