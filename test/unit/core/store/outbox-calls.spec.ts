import { describe, expect, it, vi } from 'vitest';
import { trackOutboxCall, withOutboxCalls } from '../../../../lib/core/store/outbox-calls.js';
import { FakeClock } from '../../../support/fake-clock.js';

describe('the wait for unawaited outbox calls', () => {
  /** Runs work that returns at once, and whose calls finish at the given times. */
  async function start(...finishAtMs: number[]) {
    const clock = new FakeClock();
    const work = async (tx: object) => {
      for (const ms of finishAtMs)
        void trackOutboxCall(tx, () => new Promise<void>((resolve) => clock.after(ms, resolve)));
      return 'result';
    };
    const waiting = withOutboxCalls({}, work, clock);
    const onSettled = vi.fn();
    waiting.then(onSettled, onSettled);
    await clock.advance(0);
    return { clock, waiting, onSettled };
  }

  it('fails when a call has taken 10 s', async () => {
    const { clock, onSettled } = await start(60_000);
    await clock.advance(9_999);
    expect(onSettled).not.toHaveBeenCalled();
    await clock.advance(1);
    expect(onSettled).toHaveBeenCalledWith(expect.objectContaining({ code: 'STAN_STORE_TIMEOUT' }));
  });

  it('gives each call its own 10 s, and leaves no timer', async () => {
    const { clock, waiting } = await start(9_000, 18_000, 27_000);
    await clock.advance(27_000);
    await expect(waiting).resolves.toBe('result');
    expect(clock.pendingCount()).toBe(0);
  });
});
