import { describe, expect, it, vi } from 'vitest';

import { startReplyTimeout } from '../../../../lib/drivers/stan/reply-timeout.js';
import { FakeClock, settled } from '../../../support/fake-clock.js';

function start(ms: number) {
  const [clock, onTimeout] = [new FakeClock(), vi.fn()];
  return { clock, onTimeout, cancel: startReplyTimeout(clock, ms, onTimeout) };
}

describe('a reply timeout', () => {
  it.each([1, 7, 300, 2_000])('of %i ms expires on time in an idle process', async (ms) => {
    const { clock, onTimeout } = start(ms);
    await clock.advance(ms - 1);
    expect(onTimeout).not.toHaveBeenCalled();
    await clock.advance(1);
    expect(onTimeout).toHaveBeenCalledOnce();
    expect(clock.pendingCount()).toBe(0);
  });

  it('loses only an eighth of its time to a blocked event loop', async () => {
    const { clock, onTimeout } = start(2_000);
    clock.block(60_000);
    await clock.advance(1_749);
    expect(onTimeout).not.toHaveBeenCalled();
    await clock.advance(1);
    expect(onTimeout).toHaveBeenCalledOnce();
  });

  it.each([0, 1_000, 2_000])('does not expire if the reply is read after %i ms', async (ms) => {
    const { clock, onTimeout, cancel } = start(2_000);
    clock.advanceSync(ms);
    cancel();
    await settled();
    expect(onTimeout).not.toHaveBeenCalled();
    expect(clock.pendingCount()).toBe(0);
  });
});
