import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { disablePingTimer } from '../../../../lib/drivers/stan/stan-client.js';
import type { StanClient } from '../../../../lib/drivers/stan/vendor-internals.js';

describe('a closed client', () => {
  beforeEach(() => vi.useFakeTimers());
  afterEach(() => vi.useRealTimers());

  it('has no ping timer, and a late reply does not start one', () => {
    const client = { pingTimer: setTimeout(() => undefined, 5_000) };
    disablePingTimer(client as unknown as StanClient);
    expect(vi.getTimerCount()).toBe(0);
    client.pingTimer = setTimeout(() => undefined, 5_000);
    expect(vi.getTimerCount()).toBe(0);
  });
});
