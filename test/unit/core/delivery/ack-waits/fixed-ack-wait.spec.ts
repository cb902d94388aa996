import { describe, expect, it } from 'vitest';

import { resolveSubscriptionOptions } from '../../../../../lib/core/options/resolve-subscription.js';
import { reserveTimeout, usesClaims } from '../../../../../lib/core/options/timeout.js';
import { PipelineHarness } from '../../../../support/pipeline-harness.js';

const group = { queueGroup: 'orders', durableName: 'orders', ackWaitMs: 10_000 };
const started = ({ runs }: PipelineHarness) => runs.map(({ sequence }) => sequence);

async function arriveAll(harness: PipelineHarness, count: number) {
  for (let sequence = 1; sequence <= count; sequence += 1) await harness.arrive(sequence);
}

/** Lets the runs that have started take `ms`. */
async function finishAfter(harness: PipelineHarness, ms: number) {
  await harness.clock.advance(ms);
  for (const run of [...harness.runs]) await run.succeed();
}

describe('without timeoutMs, a queued event', () => {
  it('is left for redelivery if less ack wait remains than the recent runs took', async () => {
    const harness = new PipelineHarness({ ...group, concurrency: 2, maxDeliveries: 2 });
    await arriveAll(harness, 5);
    await finishAfter(harness, 4_000);
    await finishAfter(harness, 4_000);
    expect(started(harness)).toEqual([1, 2, 3, 4]);
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ sequence: 5, reason: 'expired' }]);

    await harness.arrive(5, { redeliveryCount: 1 });
    await harness.lastRun().fail(new Error('no'));
    expect(harness.eventsOf('handlerError')).toMatchObject([{ deliveries: 1, next: 'redelivery' }]);
  });

  it('starts late in its ack wait with `version`, whose runs wait for each other across instances', async () => {
    const version = { stream: 'orders', key: () => 'one', version: () => 0 };
    const harness = new PipelineHarness({ ...group, concurrency: 1, version });
    await arriveAll(harness, 2);
    await finishAfter(harness, 8_000);
    expect(started(harness)).toEqual([1, 2]);
  });

  it('starts until its ack wait ends if no other instance can receive it', async () => {
    const harness = new PipelineHarness({ ackWaitMs: 10_000, concurrency: 1 });
    await arriveAll(harness, 2);
    await finishAfter(harness, 8_000);
    expect(started(harness)).toEqual([1, 2]);
  });

  it.each([{ concurrency: 1 }, { lane: () => 'one' }])('is not overtaken while it waits, with %o', async (options) => {
    const harness = new PipelineHarness({ ...group, ...options });
    await arriveAll(harness, 2);
    await harness.clock.advance(5_000);
    await harness.arrive(3);
    await finishAfter(harness, 1_000);
    await harness.clock.advance(4_100);
    expect(started(harness)).toEqual([1]);
    await harness.arrive(2, { redeliveryCount: 1 });
    expect(started(harness)).toEqual([1, 2]);
  });

  it('gives up its turn once its redelivery has gone to another instance', async () => {
    const harness = new PipelineHarness({ ...group, concurrency: 1 });
    await arriveAll(harness, 2);
    await finishAfter(harness, 6_000);
    await harness.clock.advance(4_000);
    await harness.arrive(3);
    await harness.clock.advance(500);
    expect(started(harness)).toEqual([1, 3]);
  });

  it('does not block the only slot forever if each redelivery goes to another instance', async () => {
    const harness = new PipelineHarness({ ...group, concurrency: 1 });
    await arriveAll(harness, 2);
    await finishAfter(harness, 8_000);
    // Each event arrives 2 s before the ack wait of the previous one ends, and has too little left after that.
    for (let sequence = 3; sequence <= 6; sequence += 1) {
      await harness.arrive(sequence);
      await harness.clock.advance(8_000);
    }
    expect(started(harness)).toEqual([1, 5]);
  });

  it('no longer blocks the only slot once an event has gone to another instance', async () => {
    const harness = new PipelineHarness({ ...group, concurrency: 1 });
    await arriveAll(harness, 2);
    await finishAfter(harness, 7_000);
    await harness.arrive(3);
    await harness.clock.advance(3_000);
    await harness.arrive(4);
    await harness.clock.advance(500);
    expect(started(harness)).toEqual([1, 4]);
  });

  it('allows for the shorter ack wait of an event that a leaving member has handed over', async () => {
    const harness = new PipelineHarness({ ...group, ackWaitMs: 5_000, concurrency: 1 });
    await harness.arrive(1);
    await harness.arrive(2, { redeliveryCount: 1 });
    await finishAfter(harness, 2_000);
    expect(started(harness)).toEqual([1]);
  });

  it('still gets its retry after a slow failure', async () => {
    const harness = new PipelineHarness({ ...group, retry: { attempts: 2, delayMs: 100 } });
    await arriveAll(harness, 2);
    await harness.clock.advance(6_000);
    await harness.runs[0]!.succeed();
    await harness.runs[1]!.fail(new Error('no'));
    await harness.clock.advance(100);
    expect(started(harness)).toEqual([1, 2, 2]);
  });
});

describe('with timeoutMs', () => {
  const job = { ...group, ackWaitMs: 60_000, timeoutMs: 60_000 };
  const inbox = { id: 'header' } as const;

  it.each([
    ['the handler is in a queue group', {}, true],
    ['events are acked on arrival', { ackMode: 'onDelivery' as const }, false],
    ['an inbox prevents a second success', { concurrency: 2, inbox }, false],
    ['there is no queue group', { concurrency: 2, queueGroup: false as const }, false],
  ])('the timeout is added to the ack wait once, and claims are used as needed, if %s', (_title, more, expected) => {
    const given = { ...group, timeoutMs: 60_000, ...more };
    const options = reserveTimeout(resolveSubscriptionOptions(given, undefined));
    expect([options.ackWaitMs, usesClaims(options)]).toEqual([10_000 + given.timeoutMs, expected]);
  });

  it('an event that could not start does so when it is redelivered, and that is its first delivery', async () => {
    const harness = new PipelineHarness({ ...job, concurrency: 1 });
    await arriveAll(harness, 3);
    await finishAfter(harness, 40_000);
    await finishAfter(harness, 40_000);
    await harness.clock.advance(40_000);
    await harness.arrive(3, { redeliveryCount: 1 });
    await harness.lastRun().fail(new Error('no'));
    expect(harness.eventsOf('handlerError')).toMatchObject([{ sequence: 3, deliveries: 1 }]);
  });

  it('an event with an inbox starts if the recent runs would fit', async () => {
    const harness = new PipelineHarness({ ...job, concurrency: 1, inbox });
    await arriveAll(harness, 3);
    await finishAfter(harness, 20_000);
    await finishAfter(harness, 40_000);
    expect(started(harness)).toEqual([1, 2, 3]);
  });
});
