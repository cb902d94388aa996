import { expect, it } from 'vitest';

import { IncompatibleDependencyError } from '../../../../lib/core/errors/options.js';
import { loadRenamedConnect } from '../../../support/renamed-vendor.js';
import { connectDriver } from './driver-harness.js';

it('warns once about a missing internal of an installed package, however many sessions there are', async () => {
  const vendorConnect = loadRenamedConnect({ nats: ['sendCommand', 'processInbound'] });
  const { broker, harness } = await connectDriver({}, { vendorConnect });
  for (const times of [1, 2]) {
    broker.faults.forgetClient('orders');
    harness.publish('a');
    await harness.happenedTimes('sessionRestored', times);
  }
  const lacking = harness.events.flatMap((event) =>
    event.type === 'warning' && event.error instanceof IncompatibleDependencyError ? [event.error.member] : [],
  );
  expect(lacking).toEqual(['Client.sendCommand', 'Client.processInbound']);
});
