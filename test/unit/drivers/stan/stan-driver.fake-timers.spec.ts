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
});
