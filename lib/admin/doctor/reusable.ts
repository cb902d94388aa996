import { systemClock } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';

/**
 * A result that later calls may reuse for `maxAgeMs`. After half of that time a call renews it in the background, so a
 * caller that polls never waits. A rejection is not kept.
 */
export class Reusable<T> {
  private last: { readonly atMs: number; readonly value: T } | undefined;
  private latestReadAtMs = -Infinity;

  constructor(private readonly clock: Clock = systemClock) {}

  async get(maxAgeMs: number, read: () => Promise<T>): Promise<T> {
    const nowMs = this.clock.nowMs();
    const { last } = this;
    if (last === undefined || nowMs - last.atMs >= maxAgeMs) return this.renew(nowMs, read);
    // After a failure, the next call reads for itself and so reports the error.
    if (nowMs - this.latestReadAtMs >= maxAgeMs / 2) this.renew(nowMs, read).catch(() => (this.last = undefined));
    return last.value;
  }

  private async renew(atMs: number, read: () => Promise<T>): Promise<T> {
    this.latestReadAtMs = atMs;
    const value = await read();
    if (atMs >= (this.last?.atMs ?? -Infinity)) this.last = { atMs, value };
    return value;
  }
}
