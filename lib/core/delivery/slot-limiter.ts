import { createHash } from 'node:crypto';

import type { Clock } from '../clock.js';
import type { WaitingStream } from '../driver/waiting-stream.js';
import type { StanRateLimiter } from '../options/server-and-client.js';

/**
 * The limiter of `perSecond`. Time is divided into slots of one run each, and the server's deduplication gives each slot to
 * one instance. An instance that loses a slot reserves the next free one, or the fastest clock would get them all.
 */
export class SlotLimiter implements StanRateLimiter {
  private readonly idPrefix: string;
  private readonly slotMs: number;
  /** The first slot that this instance has not tried. */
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
    this.slotMs = 1_000 / perSecond;
  }

  async consume(): Promise<void> {
    const msBeforeNext = await this.reserve();
    // eslint-disable-next-line @typescript-eslint/only-throw-error -- the protocol of StanRateLimiter
    if (msBeforeNext > 0) throw { msBeforeNext };
    this.reserved = -Infinity;
  }

  /** Resolves with the time until its slot begins, or until it should look for one again. */
  private async reserve(): Promise<number> {
    const { clock, slotMs } = this;
    for (let claims = 0; ; claims += 1) {
      const nowMs = clock.epochMs();
      // The clock was set back.
      if (this.next * slotMs > nowMs + maxAheadMs * 2) [this.next, this.reserved] = [0, -Infinity];
      const oldest = Math.floor((nowMs - graceMs) / slotMs);
      if (this.reserved >= oldest) return this.reserved * slotMs - nowMs;
      const slot = Math.max(this.next, oldest);
      if (claims === maxClaims || slot * slotMs > nowMs + maxAheadMs) return slotMs;
      const isWon = await this.stream.claim(this.idPrefix + String(slot));
      this.next = slot + 1;
      if (!isWon) continue;
      this.reserved = slot;
      // A slow reply must not cost the slot, or nothing would run.
      return slot * slotMs - clock.epochMs();
    }
  }
}

/** Slots that have just ended are still usable, since timers and replies are late. */
const graceMs = 50;

/** Half of the server's default duplicate window, after which it would give a slot away again. */
const maxAheadMs = 60_000;

/** Keeps one call within the time limit of `Quota` while other instances win. */
const maxClaims = 16;
