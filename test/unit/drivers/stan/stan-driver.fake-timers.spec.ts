import { mock } from 'node:test';
import { describe, expect, it, vi } from 'vitest';

import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { DriverHarness, startBroker } from './driver-harness.js';

describe('under fake timers, a closed driver', () => {
  it.each([
    ['was connected', () => undefined],
    ['had lost its session', (client) => client.closeWithError('connection_lost', new Error('replaced'))],
  ])('sends no ping if it %s', async (_, beforeClose) => {
    const { driver } = new DriverHarness((await startBroker()).port);
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    cleanUpAfterTest(() => vi.useRealTimers());
    await driver.connect();
    beforeClose(driver.native());
    await driver.close();
    expect(() => vi.advanceTimersByTime(60_000)).not.toThrow();
  });

  it('clears the ping timers that were set before the mock timers of node:test', async () => {
    const { driver } = new DriverHarness((await startBroker({ clock: 'virtual' })).port, { pingIntervalMs: 1_000 });
    await driver.connect();
    const timers = [driver.native().pingTimer, driver.native().nc.pingTimer];
    cleanUpAfterTest(() => timers.forEach(clearTimeout));
    const listRunning = () => timers.map((timer) => !timer._destroyed);
    expect(listRunning()).toEqual([true, true]);
    mock.timers.enable({ apis: ['setTimeout'] });
    await driver.close().finally(() => mock.timers.reset());
    expect(listRunning()).toEqual([false, false]);
  });
});
