import { describe, expect, it } from 'vitest';
import { settled } from '../../../support/fake-clock.js';
import { LaterFailure, makeMessage, PipelineHarness } from '../../../support/pipeline-harness.js';

describe('a broker that keeps the time of a later try', () => {
  it('is asked for it, and what it sends then is handled at once', async () => {
    const { pipeline, runs } = new PipelineHarness({ ackWaitMs: 1_000 });
    const asked: number[] = [];
    const first = Object.assign(makeMessage(1), { retryAfter: (ms: number) => asked.push(ms) > 0 });
    pipeline.accept(first);
    await settled();
    await runs[0]!.fail(new LaterFailure(5_000));
    expect(asked).toEqual([5_000]);
    pipeline.accept(makeMessage(1, { redeliveryCount: 1 }));
    await settled();
    expect(runs).toHaveLength(2);
  });

  it('is not asked by a member with maxInFlight: 1, whose early redeliveries do not count as failures', async () => {
    const harness = new PipelineHarness({ ackWaitMs: 1_000, maxInFlight: 1, queueGroup: 'orders' });
    const asked: number[] = [];
    const deliver = async (redeliveryCount: number) => {
      const retryAfter = (ms: number) => asked.push(ms) > 0;
      harness.pipeline.accept(Object.assign(makeMessage(1, { redeliveryCount }), { retryAfter }));
      await settled();
    };
    await deliver(0);
    await harness.lastRun().fail(new LaterFailure(5_000));
    for (let count = 1; count <= 5; count += 1) {
      await harness.clock.advance(1_000);
      await deliver(count);
    }
    await harness.lastRun().fail(new Error('failed'));
    expect(asked).toEqual([]);
    expect(harness.eventsOf('handlerError').map(({ deliveries }) => deliveries)).toEqual([1, 2]);
  });

  it('is not trusted with it once its session has gone: the time is kept here', async () => {
    const { clock, pipeline, runs } = new PipelineHarness({ ackWaitMs: 1_000 });
    pipeline.accept(Object.assign(makeMessage(1), { retryAfter: () => false }));
    await settled();
    await runs[0]!.fail(new LaterFailure(5_000));
    pipeline.accept(makeMessage(1, { redeliveryCount: 1 }));
    await settled();
    expect(runs).toHaveLength(1);
    await clock.advance(5_000);
    expect(runs).toHaveLength(1);
    pipeline.accept(makeMessage(1, { redeliveryCount: 2 }));
    await settled();
    expect(runs).toHaveLength(2);
  });
});

describe('a broker that can be told that a handler is at work', () => {
  it('is told three times per ack wait while it runs, and no more afterwards', async () => {
    const { clock, pipeline, runs } = new PipelineHarness({ ackWaitMs: 3_000 });
    let told = 0;
    pipeline.accept(Object.assign(makeMessage(1), { extend: () => Promise.resolve((told += 1) > 0) }));
    await settled();
    await clock.advance(3_000);
    expect(told).toBe(3);
    await runs[0]!.succeed();
    await clock.advance(10_000);
    expect(told).toBe(3);
    expect(clock.pendingCount()).toBe(0);
  });

  it('is told of events that wait for their lane, too', async () => {
    const { clock, pipeline } = new PipelineHarness({ ackWaitMs: 3_000, lane: () => 'one' });
    const told: number[] = [];
    for (const sequence of [1, 2]) {
      pipeline.accept(Object.assign(makeMessage(sequence), { extend: () => Promise.resolve(told.push(sequence) > 0) }));
    }
    await settled();
    await clock.advance(1_000);
    expect(told).toEqual([1, 2]);
  });

  it('lets a later retry stay within the ack wait that started over', async () => {
    const { clock, pipeline, runs } = new PipelineHarness({ ackWaitMs: 3_000, retry: { attempts: 2, delayMs: 100 } });
    pipeline.accept(Object.assign(makeMessage(1), { extend: () => Promise.resolve(true) }));
    await settled();
    await clock.advance(5_000);
    await runs[0]!.fail(new Error('not yet'));
    await clock.advance(200);
    expect(runs).toHaveLength(2);
  });
});

describe('a broker that does not hear that events are still here', () => {
  /** Two events of one lane, the second half a second later. The first runs. `hears` says what the broker hears. */
  async function cutOff(hears: () => boolean, more: object = {}) {
    const harness = new PipelineHarness({ ackWaitMs: 3_000, lane: () => 'one' });
    const toldAtMs: number[] = [];
    const fromMs = harness.clock.nowMs();
    const extend = () => {
      toldAtMs.push(harness.clock.nowMs() - fromMs);
      return Promise.resolve(hears());
    };
    harness.pipeline.accept(Object.assign(makeMessage(1), { extend, ...more }));
    await harness.clock.advance(500);
    harness.pipeline.accept(Object.assign(makeMessage(2), { extend, ...more }));
    await settled();
    return { clock: harness.clock, runs: harness.runs, harness, toldAtMs };
  }
  const takesTurns = { release: () => true };

  it('sends them again, so what has not begun within its ack wait does not begin', async () => {
    const { clock, runs, harness } = await cutOff(() => false);
    await clock.advance(3_000);
    await runs[0]!.succeed();
    await clock.advance(3_000);
    expect(runs).toHaveLength(1);
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ sequence: 2, reason: 'expired' }]);
  });

  it('is not told so after their ack wait, when another member may have them', async () => {
    const { clock, toldAtMs } = await cutOff(() => false);
    await clock.advance(9_000);
    expect(toldAtMs).toEqual([1_000, 1_000, 2_000, 2_000, 3_000]);
  });

  it('may soon have its next member begin, so nothing begins here until it hears again', async () => {
    let isHeard = false;
    const { clock, runs } = await cutOff(() => isHeard, takesTurns);
    await clock.advance(2_100);
    await runs[0]!.succeed();
    expect(runs).toHaveLength(1);
    isHeard = true;
    await clock.advance(400);
    expect(runs).toHaveLength(2);
  });

  it('may have its next member begin beside a handler, which is told once', async () => {
    const { clock, runs, harness } = await cutOff(() => false, takesTurns);
    await clock.advance(3_500);
    await runs[0]!.succeed();
    const risk = { sequence: 1, tookMs: 4_000, ackWaitMs: 3_000, orderAtRisk: true };
    expect(harness.eventsOf('ackWaitNear')).toMatchObject([risk]);
  });
});

describe('a broker that sends events to one member at a time', () => {
  const laneOf = (id: unknown): string => String(Number(id) % 2);

  function harnessOf(...ids: number[]) {
    const harness = new PipelineHarness({ ackWaitMs: 3_000, concurrency: 2, lane: laneOf });
    const givenBack: number[] = [];
    const accept = (id: number): void =>
      harness.pipeline.accept(
        Object.assign(makeMessage(id, { data: String(id) }), { release: () => givenBack.push(id) > 0 }),
      );
    ids.forEach(accept);
    return { ...harness, pipeline: harness.pipeline, runs: harness.runs, givenBack, accept };
  }

  it('gets back in order what has not begun, while what has begun ends here', async () => {
    const { pipeline, runs, givenBack } = harnessOf(1, 2, 3, 4, 5);
    await settled();
    pipeline.releaseWaiting();
    expect(givenBack).toEqual([3, 4, 5]);
    expect(pipeline.waitingCount()).toBe(0);
    for (const run of runs) await run.succeed();
    expect(runs.map(({ data }) => data)).toEqual([1, 2]);
  });

  it('keeps the lane of what still runs here if its events come back', async () => {
    const { pipeline, runs, accept } = harnessOf(1, 3);
    await settled();
    pipeline.releaseWaiting();
    accept(3);
    await settled();
    expect(runs).toHaveLength(1);
    await runs[0]!.succeed();
    expect(runs.map(({ data }) => data)).toEqual([1, 3]);
  });

  it('keeps the lane of an event that has failed, which may come again here', async () => {
    const { pipeline, runs, givenBack, accept } = harnessOf(1, 3);
    await settled();
    await runs[0]!.fail(new Error('not yet'));
    pipeline.releaseWaiting();
    expect(givenBack).toEqual([1, 3]);
    accept(3);
    await settled();
    expect(runs).toHaveLength(1);
    accept(1);
    await settled();
    await runs[1]!.succeed();
    expect(runs.map(({ data }) => data)).toEqual([1, 1, 3]);
  });
});
