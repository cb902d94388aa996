import { describe, expect, it } from 'vitest';

import { ConnectionLimit } from '../../../../lib/core/limits/connection-limit.js';
import { Throttle } from '../../../../lib/core/limits/throttle.js';
import { FakeClock } from '../../../support/fake-clock.js';
import { LaterFailure, makeMessage, JetStreamHarness } from '../../../support/pipeline-harness.js';

const group = { queueGroup: 'sms', durableName: 'sms', ackWaitMs: 30_000 };
const started = ({ runs }: JetStreamHarness) => runs.map(({ sequence }) => sequence);
const tooManyRequests = (delayMs: number) => new LaterFailure(delayMs, true);

describe('a deferral with throttle', () => {
  it.each([{}, { lane: (id: number) => String(id) }])(
    'starts no other event until it is over, with %o',
    async (options) => {
      const harness = new JetStreamHarness({ ...group, ...options });
      await harness.arrive(1, { data: '1' });
      await harness.lastRun().fail(tooManyRequests(3_000));
      await harness.arrive(2, { data: '2' });
      await harness.clock.advance(2_999);
      expect(started(harness)).toEqual([1]);
      await harness.clock.advance(1);
      expect(harness.runs).toHaveLength(2);
      await harness.clock.advance(1_000);
      expect(started(harness).toSorted()).toEqual([1, 1, 2]);
    },
  );

  async function throttle(options: object, waitingCount: number, keys = ['a']) {
    const harness = new JetStreamHarness({ ...group, ...options });
    let sequence = 0;
    for (const key of keys) {
      await harness.arrive((sequence += 1), { data: `"${key}"` });
      await harness.lastRun().fail(tooManyRequests(25_000));
      for (let count = 0; count < waitingCount; count += 1) await harness.arrive((sequence += 1), { data: `"${key}"` });
    }
    return harness;
  }

  describe.each([{}, { perKey: { key: String } }])('with %o', (options) => {
    it('is followed by one run, and twice as many with each second', async () => {
      const harness = await throttle(options, 12);
      const counts = [];
      for (const ms of [25_000, 999, 1, 1_000, 1_000, 1_000]) {
        await harness.clock.advance(ms);
        counts.push(harness.pipeline.runningCount());
      }
      expect(counts).toEqual([1, 1, 2, 4, 8, 12]);
    });

    it('starts the next run of the slow start as soon as one has ended', async () => {
      const harness = await throttle(options, 5);
      await harness.clock.advance(25_000);
      await harness.lastRun().fail(new Error('no'));
      expect(started(harness)).toEqual([1, 2, 3]);
    });

    it('begins the slow start at once if an operator ends it', async () => {
      const harness = await throttle(options, 5);
      harness.pipeline.scheduler.endThrottles(undefined);
      expect(started(harness)).toEqual([1, 2]);
      await harness.clock.advance(1_000);
      expect(started(harness)).toEqual([1, 2, 3]);
    });
  });

  it('with perKey continues for the keys that an operator has not named', async () => {
    const harness = await throttle({ perKey: { key: String } }, 1, ['a', 'b']);
    harness.pipeline.scheduler.endThrottles(['b']);
    expect(started(harness)).toEqual([1, 3, 4]);
  });

  it('is not shortened by a later one', async () => {
    const harness = new JetStreamHarness({ ...group, concurrency: 2 });
    for (const sequence of [1, 2, 3]) await harness.arrive(sequence);
    await harness.runs[0]!.fail(tooManyRequests(5_000));
    await harness.runs[1]!.fail(tooManyRequests(1_000));
    await harness.clock.advance(4_999);
    expect(started(harness)).toEqual([1, 2]);
  });

  it('holds an event that has passed it and waits for a later limit', async () => {
    const harness = new JetStreamHarness(group, () => new ConnectionLimit({ maxTransactions: () => 1 }));
    for (const sequence of [1, 2, 3]) await harness.arrive(sequence);
    await harness.lastRun().fail(tooManyRequests(1_000));
    await harness.clock.advance(1_000);
    await harness.lastRun().fail(tooManyRequests(1_000));
    expect(started(harness)).toEqual([1, 2]);
  });

  it('extends the ack wait of the other events only while it lasts, so that they use no attempt', async () => {
    const unlimited = () => new ConnectionLimit({});
    const harness = new JetStreamHarness({ ...group, concurrency: 1, maxDeliveries: 2 }, unlimited);
    let extensions = 0;
    await harness.arrive(1);
    harness.pipeline.accept(Object.assign(makeMessage(2), { extend: () => Promise.resolve((extensions += 1) > 0) }));
    await harness.clock.advance(25_000);
    await harness.lastRun().fail(tooManyRequests(95_000));
    await harness.clock.advance(95_000 + 20_000);
    expect([started(harness), extensions]).toEqual([[1, 2], 10]);
    await harness.lastRun().fail(new Error('no'));
    expect(harness.eventsOf('handlerError').at(-1)).toMatchObject({ sequence: 2, deliveries: 1 });
  });

  it('does not extend an ack wait that is about to end, since the server may have redelivered the event', async () => {
    const harness = new JetStreamHarness({ ...group, concurrency: 1 }, () => new ConnectionLimit({}));
    await harness.arrive(1);
    harness.pipeline.accept(Object.assign(makeMessage(2), { extend: () => Promise.resolve(true) }));
    await harness.clock.advance(29_999);
    await harness.lastRun().fail(tooManyRequests(1_000));
    await harness.clock.advance(2_000);
    expect(started(harness)).toEqual([1]);
  });

  it('outlasts a pause, and leaves no timer after a stop', async () => {
    const harness = new JetStreamHarness(group);
    await harness.arrive(1);
    await harness.lastRun().fail(tooManyRequests(60_000));
    harness.pipeline.pause();
    harness.pipeline.resume();
    await harness.arrive(2);
    harness.pipeline.stop();
    expect([started(harness), harness.clock.pendingCount()]).toEqual([[1], 0]);
  });

  it('with perKey holds only its key, including the event that is next, and after its queue was empty', async () => {
    const harness = new JetStreamHarness({ ...group, concurrency: 1, perKey: { key: String } });
    for (const [index, key] of ['a', 'a', 'b'].entries()) await harness.arrive(index + 1, { data: `"${key}"` });
    await harness.lastRun().fail(tooManyRequests(25_000));
    await harness.lastRun().fail(tooManyRequests(26_000));
    await harness.arrive(4, { data: '"b"' });
    await harness.clock.advance(24_999);
    expect(started(harness)).toEqual([1, 3]);
    await harness.clock.advance(1);
    expect(started(harness)).toEqual([1, 3, 2]);
  });
});

it('a throttle stops its timer when its user gets a run earlier, because another has ended', async () => {
  const clock = new FakeClock();
  let runningCount = 1;
  const throttle = new Throttle(clock, 8, () => runningCount);
  const user = { onAvailable: () => undefined };
  throttle.start(1_000);
  await clock.advance(1_000);
  expect([throttle.tryTake(user), clock.pendingCount()]).toEqual([false, 1]);
  runningCount = 0;
  expect([throttle.tryTake(user), clock.pendingCount()]).toEqual([true, 0]);
});
