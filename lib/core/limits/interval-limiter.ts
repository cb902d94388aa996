import { createHash } from 'node:crypto';

import type { WaitingStream } from '../driver/waiting-stream.js';
import type { StanRateLimiter } from '../options/server-and-client.js';
import type { Clock } from '../util/clock.js';

/**
 * The limiter of `perSecond`. Time is divided into intervals, and the server's deduplication gives each interval to one
 * instance. A run takes the length of one interval from its start, so one that starts in the middle of an interval needs
 * the next one too. An instance that loses an interval reserves the next free one, or the fastest clock would get them all.
 * After an idle period, the second run follows after one interval, or within three if it is in another instance.
 */
export class IntervalLimiter implements StanRateLimiter {
  private readonly idPrefix: string;
  private readonly intervalMs: number;
  /** The first interval that this instance has not tried. */
  private next = 0;
  /** The earliest start of the next run. This instance owns the time from then until the interval `next`. */
  private freeFromMs = -Infinity;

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
    this.freeFromMs = Math.max(this.freeFromMs, this.clock.epochMs() - graceMs) + this.intervalMs;
  }

  /** Resolves with the time until its run may start, or until it should look for an interval again. */
  private async reserve(): Promise<number> {
    const { clock, intervalMs } = this;
    const nowMs = clock.epochMs();
    // The clock was set back.
    if (this.next * intervalMs > nowMs + maxAheadMs * 2) [this.next, this.freeFromMs] = [0, -Infinity];
    // A reservation holds until its time is over, or a busy process would never get to use one.
    const validMs = graceMs + (this.isReserved() ? intervalMs : 0);
    if (this.freeFromMs < nowMs - validMs) {
      const intoIntervalMs = nowMs % intervalMs;
      this.freeFromMs = intoIntervalMs <= graceMs ? nowMs - intoIntervalMs : nowMs;
    }
    for (let claims = 0; !this.isReserved(); claims += 1) {
      const interval = Math.max(this.next, Math.floor(this.freeFromMs / intervalMs + rounding));
      if (claims === maxClaims || interval * intervalMs > nowMs + maxAheadMs) return intervalMs;
      const isWon = await this.stream.claim(this.idPrefix + String(interval));
      this.next = interval + 1;
      if (!isWon) this.freeFromMs = this.next * intervalMs;
    }
    // A slow reply must not cost the interval, or nothing would run.
    return this.freeFromMs - clock.epochMs();
  }

  private isReserved(): boolean {
    return this.freeFromMs / this.intervalMs + 1 <= this.next + rounding && this.next > 0;
  }
}

/** A run may be this late without delaying the next one, since timers and replies are late. */
const graceMs = 50;

/** The fraction of an interval that covers floating-point errors. */
const rounding = 0.01;

/** Half of the server's default duplicate window, after which it would give an interval away again. */
const maxAheadMs = 60_000;

/** Keeps one call within the time limit of `Quota` while other instances win. */
const maxClaims = 16;
