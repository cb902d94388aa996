import { describe, expect, it } from 'vitest';

import { ReturnSchedule } from '../../../../lib/core/delivery/return-schedule.js';
import { FakeClock } from '../../../support/fake-clock.js';
import { LaterFailure, makeMessage, JetStreamHarness } from '../../../support/pipeline-harness.js';

const group = { queueGroup: 'hooks', durableName: 'hooks', ackWaitMs: 30_000 };

describe('the events that a key sends back', () => {
  /** The most returns in one second, after the key has run at `runsPerSecond`. */
  async function schedule({ count = 10_000, perSecond, runsPerSecond = 1, activeKeys = 1 }) {
    const clock = new FakeClock();
    const returns = new ReturnSchedule({ clock, perSecond, ackWaitMs: 30_000 });
    for (let run = 1; run < runsPerSecond * 5; run += 1) returns.recordStart();
    await clock.advance(5_000);
    const perDelay = new Map<number, number>();
    for (let sent = 0; sent < count; sent += 1) {
      const delayMs = returns.next({ waitingCount: 0, throttledMs: 0, activeKeys });
      perDelay.set(delayMs, (perDelay.get(delayMs) ?? 0) + 1);
    }
    return Math.max(...perDelay.values());
  }

  it.each([1_000, 100_000])('return at its perSecond if there are %i of them', async (count) => {
    expect(await schedule({ count, perSecond: 10 })).toBe(10);
  });

  it.each([
    ['twice as fast as it runs', { runsPerSecond: 500 }, 1_000],
    ['at 100 a second if it is slow', {}, 100],
    ['at its share of that among many slow keys', { activeKeys: 10 }, 10],
    ['at its share of 1,000 a second if many slow keys have a high perSecond', { perSecond: 500, activeKeys: 10 }, 100],
  ])('return %s', async (_title, setup, expected) => {
    expect(await schedule(setup)).toBe(expected);
  });

  it('keep its schedule active until the last one is due', async () => {
    const clock = new FakeClock();
    const returns = new ReturnSchedule({ clock, perSecond: undefined, ackWaitMs: 30_000 });
    expect(returns.isActive).toBe(false);
    returns.next({ waitingCount: 0, throttledMs: 5_000, activeKeys: 1 });
    await clock.advance(4_999);
    expect(returns.isActive).toBe(true);
    await clock.advance(1);
    expect(returns.isActive).toBe(false);
  });
});

describe('a handler with perKey', () => {
  function createHandler(options: object) {
    const harness = new JetStreamHarness({ ...group, perKey: { key: String }, ...options });
    const naks: [sequence: number, delayMs: number][] = [];
    const send = (sequence: number, key: string) => {
      const retryAfter = (delayMs: number) => naks.push([sequence, delayMs]) > 0;
      harness.pipeline.accept(Object.assign(makeMessage(sequence, { data: `"${key}"` }), { retryAfter }));
    };
    return { harness, naks, send };
  }

  it('runs as many events of a key at once as its concurrency, and no more', async () => {
    const { harness, send } = createHandler({ perKey: { key: String, concurrency: 2 } });
    const started = () => harness.runs.map(({ sequence }) => sequence);
    for (const [index, key] of ['a', 'a', 'a', 'a', 'b'].entries()) send(index + 1, key);
    expect(started()).toEqual([1, 2, 5]);
    await harness.runs[0]!.fail(new Error('no'));
    expect(started()).toEqual([1, 2, 5, 3]);
  });

  it('sends back even the only event of a throttled key, for at most five minutes since an operator may end the throttle', async () => {
    const { harness, naks, send } = createHandler({ maxInFlight: 4 });
    for (const sequence of [1, 2, 3]) {
      send(sequence, `key-${sequence}`);
      await harness.lastRun().fail(new LaterFailure(3_600_000, true));
    }
    for (const sequence of [1, 2, 3]) send(sequence + 3, `key-${sequence}`);
    expect([naks.slice(3), harness.pipeline.waitingCount()]).toEqual([[[4, 300_000]], 2]);
  });

  it('does not nak an event whose ack wait is over, since another instance may be running it', async () => {
    const { harness, naks, send } = createHandler({ maxInFlight: 8, concurrency: 1 });
    for (const sequence of [1, 2, 3, 4]) send(sequence, 'a');
    await harness.clock.advance(30_000);
    send(5, 'b');
    expect([naks, harness.pipeline.waitingCount()]).toEqual([[], 3]);
  });

  it('keeps the runs of a key apart if the first one has waited for a slot with its point', async () => {
    const { harness, send } = createHandler({ concurrency: 2, perKey: { key: String, perSecond: 1 } });
    harness.keyRate = { burst: 1, mayOutlastAckWait: true, tryTake: () => true, cancel: () => undefined };
    for (const [index, key] of ['a', 'b', 'c', 'c'].entries()) send(index + 1, key);
    await harness.clock.advance(5_000);
    for (const run of [...harness.runs]) await run.succeed();
    await harness.clock.advance(999);
    expect(harness.runs).toHaveLength(3);
    await harness.clock.advance(1);
    expect(harness.runs).toHaveLength(4);
  });

  it.each([
    ['overflows after a redelivered event that never failed has succeeded', { redeliveryCount: 1 }, true],
    ['does not overflow after a new event has succeeded', {}, false],
    ['does not overflow after a redelivered event has failed', { redeliveryCount: 1, fails: true }, false],
    ['does not overflow after an event with a retry record has succeeded', { redeliveryCount: 1, stored: {} }, false],
  ])('%s', async (_title, { redeliveryCount, fails, stored }, isOverflowing) => {
    const { harness } = createHandler({});
    await harness.arrive(1, { data: '"a"', redeliveryCount });
    const run = harness.lastRun();
    run.delivery.event.setStored(stored);
    await (fails ? run.fail(new Error('no')) : run.succeed());
    expect(harness.pipeline.isOverflowing()).toBe(isOverflowing);
  });
});
