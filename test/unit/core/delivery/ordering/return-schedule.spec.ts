import { describe, expect, it } from 'vitest';

import { ReturnSchedule } from '../../../../../lib/core/delivery/ordering/return-schedule.js';
import { FakeClock } from '../../../../support/fake-clock.js';

describe('the events that a key sends back', () => {
  /** The most returns in one second, after the key has run at `runsPerSecond`. */
  async function schedule({ count = 10_000, perSecond, runsPerSecond = 1, activeKeys = 1 }) {
    const clock = new FakeClock();
    const returns = new ReturnSchedule({ clock, perSecond, ackWaitMs: 30_000 });
    for (let run = 1; run < runsPerSecond * 5; run += 1) returns.recordStart();
    await clock.advance(5_000);
    const perDelay = new Map<number, number>();
    for (let sent = 0; sent < count; sent += 1) {
      const delayMs = returns.next({ waitingCount: 0, throttledMs: 0, activeKeys });
      perDelay.set(delayMs, (perDelay.get(delayMs) ?? 0) + 1);
    }
    return Math.max(...perDelay.values());
  }

  it.each([1_000, 100_000])('return at its perSecond if there are %i of them', async (count) => {
    expect(await schedule({ count, perSecond: 10 })).toBe(10);
  });

  it.each([
    ['twice as fast as it runs', { runsPerSecond: 500 }, 1_000],
    ['at 100 a second if it is slow', {}, 100],
    ['at its share of that among many slow keys', { activeKeys: 10 }, 10],
    ['at its share of 1,000 a second if many slow keys have a high perSecond', { perSecond: 500, activeKeys: 10 }, 100],
  ])('return %s', async (_title, setup, expected) => {
    expect(await schedule(setup)).toBe(expected);
  });

  it('keep its schedule active until the last one is due', async () => {
    const clock = new FakeClock();
    const returns = new ReturnSchedule({ clock, perSecond: undefined, ackWaitMs: 30_000 });
    expect(returns.isActive).toBe(false);
    returns.next({ waitingCount: 0, throttledMs: 5_000, activeKeys: 1 });
    await clock.advance(4_999);
    expect(returns.isActive).toBe(true);
    await clock.advance(1);
    expect(returns.isActive).toBe(false);
  });
});
