import type { ResolvedReconnectOptions } from '../../core/options/connection.js';
import type { Clock } from '../../core/util/clock.js';

/** After an outage of one minute, the client reconnects within seven to nine seconds of the server's return. */
const shareOfOutage = 1 / 8;

/**
 * A NATS client's delay between reconnect attempts, based on the length of the outage. Both clients call the handler
 * on every iteration of their loop, even right after waiting, so a delay that grew per call would jump to its maximum.
 * Source: @nats-io/nats-core 3.3.1 lib/protocol.js (dodialLoop), nats 1.4.12 lib/nats.js (scheduleReconnect).
 */
export class ReconnectDelay {
  private lostAtMs: number | undefined;
  /** Jitter, drawn once per outage, so that clients that lost a server together do not reconnect together. */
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

  /** Grows slowly with the length of the outage. */
  currentMs(): number {
    const { initialDelayMs, maxDelayMs } = this.options;
    const downMs = this.lostAtMs === undefined ? 0 : this.clock.nowMs() - this.lostAtMs;
    const delayMs = Math.min(maxDelayMs, Math.max(initialDelayMs, downMs * shareOfOutage));
    return Math.round(delayMs * this.spread);
  }
}
