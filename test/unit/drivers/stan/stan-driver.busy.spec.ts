// @module-tag slow
import { describe, expect, it } from 'vitest';

import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { eventually } from '../../../support/wait.js';
import { connectDriver } from './driver-harness.js';

const options = { connectTimeoutMs: 300, pingIntervalMs: 60_000, maxPingsOut: 2 };

/** Blocks each turn of the event loop for longer than the timeout, like handlers that compute through a backlog. */
function keepBusy() {
  const block = () => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, options.connectTimeoutMs + 20);
    next = setImmediate(block);
  };
  let next = setImmediate(block);
  cleanUpAfterTest(() => clearImmediate(next));
}

describe('while handlers block the event loop, the driver', () => {
  it.each([{}, { useOldRequestStyle: true }])('subscribes in the same session, with %j', async (connection) => {
    const { harness } = await connectDriver({ ...options, connection });
    keepBusy();
    await new Promise((resolve, reject) => {
      harness.driver.on((event) => event.type === 'sessionLost' && reject(event.error));
      harness.subscribe().then(resolve, reject);
    });
    expect(harness.types).not.toContain('subscribeAttemptFailed');
  });

  it('resumes its session after a reconnect', async () => {
    const { broker, harness } = await connectDriver(options);
    harness.driver.native().once('reconnect', keepBusy);
    broker.faults.cutConnections();
    const outcome = await eventually(
      () => harness.types.find((type) => type === 'transportRestored' || type === 'sessionLost') ?? false,
    );
    expect(outcome).toBe('transportRestored');
  });
});
