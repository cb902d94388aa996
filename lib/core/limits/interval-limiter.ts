import { createHash } from 'node:crypto';

import type { WaitingStream } from '../driver/waiting-stream.js';
import type { StanRateLimiter } from '../options/server-and-client.js';
import type { Clock } from '../util/clock.js';

/**
 * The limiter of `perSecond`. Time is divided into intervals of one run each, and the server's deduplication gives each
 * interval to one instance. An instance that loses an interval reserves the next free one, or the fastest clock would
 * get them all.
 */
export class IntervalLimiter implements StanRateLimiter {
  private readonly idPrefix: string;
  private readonly intervalMs: number;
  /** The first interval that this instance has not tried. */
  private next = 0;
  private reserved = -Infinity;

  /** @param scope - the subject and, for a limit per key, the key */
  constructor(
    private readonly stream: Pick<WaitingStream, 'claim'>,
    private readonly clock: Pick<Clock, 'epochMs'>,
    perSecond: number,
    scope: readonly string[],
  ) {
    const hash = createHash('sha256').update(JSON.stringify(scope)).digest('base64url').slice(0, 22);
    this.idPrefix = `${hash}.${perSecond}.`;
    this.intervalMs = 1_000 / perSecond;
  }

  async consume(): Promise<void> {
    const msBeforeNext = await this.reserve();
    // eslint-disable-next-line @typescript-eslint/only-throw-error -- the protocol of StanRateLimiter
    if (msBeforeNext > 0) throw { msBeforeNext };
    this.reserved = -Infinity;
  }

  /** Resolves with the time until its interval begins, or until it should look for one again. */
  private async reserve(): Promise<number> {
    const { clock, intervalMs } = this;
    for (let claims = 0; ; claims += 1) {
      const nowMs = clock.epochMs();
      // The clock was set back.
      if (this.next * intervalMs > nowMs + maxAheadMs * 2) [this.next, this.reserved] = [0, -Infinity];
      const oldest = Math.floor((nowMs - graceMs) / intervalMs);
      if (this.reserved >= oldest) return this.reserved * intervalMs - nowMs;
      const interval = Math.max(this.next, oldest);
      if (claims === maxClaims || interval * intervalMs > nowMs + maxAheadMs) return intervalMs;
      const isWon = await this.stream.claim(this.idPrefix + String(interval));
      this.next = interval + 1;
      if (!isWon) continue;
      this.reserved = interval;
      // A slow reply must not cost the interval, or nothing would run.
      return interval * intervalMs - clock.epochMs();
    }
  }
}

/** Intervals that have just ended are still usable, since timers and replies are late. */
const graceMs = 50;

/** Half of the server's default duplicate window, after which it would give an interval away again. */
const maxAheadMs = 60_000;

/** Keeps one call within the time limit of `Quota` while other instances win. */
const maxClaims = 16;
