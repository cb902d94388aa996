import type { Clock } from '../../../core/clock.js';
import type { ResolvedReconnectOptions } from '../../../core/options/connection.js';

/** A server that was away for a minute is found seven to nine seconds after its return at the latest. */
const shareOfOutage = 1 / 8;

/**
 * How long the NATS client waits between two attempts to come back. It asks on every turn of its loop, also when it has
 * just waited: a delay that grew with the questions would never be over before the longest one.
 * Source: @nats-io/nats-core 3.3.1 lib/protocol.js (dodialLoop).
 */
export class ReconnectDelay {
  private lostAtMs: number | undefined;
  /** One for each outage: many clients lose a server at the same moment, and must not all come back at one. */
  private spread = 1;

  constructor(
    private readonly options: ResolvedReconnectOptions,
    private readonly clock: Clock,
    private readonly random: () => number,
  ) {}

  connectionLost(): void {
    this.lostAtMs = this.clock.nowMs();
    this.spread = 1 - this.options.jitter * this.random();
  }

  connectionRestored(): void {
    this.lostAtMs = undefined;
  }

  /** The same until the outage has lasted much longer. */
  currentMs(): number {
    const { initialDelayMs, maxDelayMs } = this.options;
    const downMs = this.lostAtMs === undefined ? 0 : this.clock.nowMs() - this.lostAtMs;
    const delayMs = Math.min(maxDelayMs, Math.max(initialDelayMs, downMs * shareOfOutage));
    return Math.round(delayMs * this.spread);
  }
}
