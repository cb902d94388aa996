import { expect, it, vi } from 'vitest';

import { findOldEvents } from '../../../../lib/nest/diagnostics/old-events.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { settled } from '../../../support/fake-clock.js';
import { FakeDriver } from '../../../support/fake-driver.js';

it.each(['first', 'last'])('a close during the read of the %s event leaves no timer or listener', async (which) => {
  const driver = new FakeDriver();
  await driver.connect();
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  cleanUpAfterTest(() => vi.useRealTimers());
  const reader = { subject: 'paid', service: 'orders', since: Date.now(), isNewService: false };
  const line = findOldEvents(driver, reader, { sequence: 1, timestampNs: 1, redeliveryCount: 0 });
  if (which === 'last') driver.subscriptionOf('paid').deliver({ sequence: 1 });
  await settled();
  expect(vi.getTimerCount()).toBe(1);

  await driver.close();
  await settled();
  expect([vi.getTimerCount(), driver.listenerCount]).toEqual([0, 0]);
  expect(await line).toBeUndefined();
});
