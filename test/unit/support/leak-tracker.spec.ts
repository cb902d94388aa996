import { ClientStan } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../lib/core/util/clock.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { LeakTracker } from '../../support/leak-tracker.js';
import { eventually, latch } from '../../support/wait.js';

function startTracker(tracker = new LeakTracker()): LeakTracker {
  tracker.start();
  cleanUpAfterTest(() => tracker.stop());
  return tracker;
}

describe('LeakTracker', () => {
  it('reports a timer of the library with its test and its stack, until it is cancelled', () => {
    const tracker = startTracker();
    const timer = tracker.run('the first test', () => systemClock.startTimer(60_000, () => undefined));
    timer.unref();
    const leaks = tracker.findLeaks();
    timer.cancel();
    expect(leaks).toEqual([
      expect.stringMatching(/^a timer of 60000 ms, started by the first test\n.*lib\/core\/util\/clock/),
    ]);
    expect(tracker.findLeaks()).toEqual([]);
  });

  it("ignores the test's own timers", () => {
    const tracker = startTracker();
    const timer = tracker.run('a test', () => setTimeout(() => undefined, 60_000));
    cleanUpAfterTest(() => clearTimeout(timer));
    expect(tracker.findLeaks()).toEqual([]);
  });

  it('does not blame a later file for a loop that an earlier one has started, even if the tracker was loaded again', async () => {
    const secondCopy = '../../support/leak-tracker.js?copy';
    const reloaded = await import(secondCopy);
    const restarted = latch<() => void>();
    const earlier = startTracker();
    earlier.run('a loop', () => systemClock.after(1, () => restarted.open(systemClock.after(60_000, () => undefined))));
    const later = startTracker(new reloaded.LeakTracker());
    cleanUpAfterTest(await restarted.wait());
    expect(earlier.findLeaks()).toEqual([expect.stringMatching(/started by a loop\n[^]*after a first timer from/)]);
    expect(later.findLeaks()).toEqual([]);
  });

  it('reports a connection until it is closed', async () => {
    const tracker = startTracker();
    const broker = await tracker.run('a test', () => StanBroker.start({ port: 0 }));
    cleanUpAfterTest(() => broker.close());
    const client = new ClientStan({ servers: broker.url, clusterId: broker.clusterId, clientId: 'leaky' });
    cleanUpAfterTest(() => client.close());
    await tracker.run('a test', () => client.connect());
    expect(tracker.findLeaks()).toContainEqual(expect.stringMatching(/^a connection, started by a test\n/));

    await client.close();
    await broker.close();
    await eventually(() => expect(tracker.findLeaks()).toEqual([]));
  });
});
