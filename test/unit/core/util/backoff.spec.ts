import { describe, expect, it } from 'vitest';

import { Backoff, backoffDelayMs } from '../../../../lib/core/util/backoff.js';

describe('backoff', () => {
  it('doubles with each attempt, up to the limit', () => {
    const backoff = new Backoff({ delayMs: 250, maxDelayMs: 1_500, jitter: 0 });
    expect([1, 2, 3, 4, 5].map(() => backoff.nextDelayMs())).toEqual([250, 500, 1_000, 1_500, 1_500]);
  });

  it('is reduced by at most the jitter fraction', () => {
    const options = { delayMs: 1_000, maxDelayMs: 1_000, jitter: 0.2 };
    expect(new Backoff(options, () => 1).nextDelayMs()).toBe(800);
    expect(new Backoff(options, () => 0).nextDelayMs()).toBe(1_000);
  });

  it('stays zero after any number of attempts if the initial delay is zero', () => {
    expect([1, 2_000].map((attempts) => backoffDelayMs({ delayMs: 0, maxDelayMs: 10, jitter: 0 }, attempts))).toEqual([
      0, 0,
    ]);
  });

  it('stays at the limit after thousands of attempts', () => {
    const backoff = new Backoff({ delayMs: 250, maxDelayMs: 10_000, jitter: 0 });
    const delays = Array.from({ length: 5_000 }, () => backoff.nextDelayMs());
    expect(Math.max(...delays)).toBe(10_000);
    expect(delays.at(-1)).toBe(10_000);
  });
});
