import { describe, expect, it, vi } from 'vitest';

import { PeriodicTask } from '../../../../lib/core/util/periodic-task.js';
import { FakeClock } from '../../../support/fake-clock.js';

describe('PeriodicTask', () => {
  it('runs once per interval until it is stopped, without keeping the process alive', () => {
    const clock = new FakeClock();
    const run = vi.fn();
    const task = new PeriodicTask({ clock, intervalMs: 100, run });
    task.start();
    task.start();
    clock.advanceSync(350);
    expect([run.mock.calls.length, clock.keepsProcessAlive]).toEqual([3, false]);
    task.stop();
    expect(clock.pendingCount()).toBe(0);
  });

  it('starts no second run during a slow one, even if it is restarted', async () => {
    const clock = new FakeClock();
    const run = vi.fn(() => new Promise<void>((resolve) => clock.after(1_000, resolve)));
    const task = new PeriodicTask({ clock, intervalMs: 100, run });
    task.start();
    await clock.advance(500);
    task.stop();
    task.start();
    void task.runNow();
    await clock.advance(500);
    expect(run).toHaveBeenCalledTimes(1);
    await clock.advance(200);
    expect(run).toHaveBeenCalledTimes(2);
  });

  it('continues after a run throws or rejects', async () => {
    const clock = new FakeClock();
    const run = vi.fn().mockRejectedValueOnce(new Error('rejected'));
    run.mockImplementationOnce(() => {
      throw new Error('thrown');
    });
    const errors: unknown[] = [];
    new PeriodicTask({ clock, intervalMs: 100, run, onError: (error) => errors.push(error) }).start();
    await clock.advance(300);
    expect(errors).toEqual([new Error('rejected'), new Error('thrown')]);
    expect(run).toHaveBeenCalledTimes(3);
  });

  it('cannot be restarted once its signal is aborted', () => {
    const clock = new FakeClock();
    const stopping = new AbortController();
    const task = new PeriodicTask({ clock, intervalMs: 100, run: vi.fn(), signal: stopping.signal });
    task.start();
    stopping.abort();
    task.start();
    expect(clock.pendingCount()).toBe(0);
  });
});
