import { describe, expect, it } from 'vitest';
import { settled } from '../../../support/fake-clock.js';
import { LaterFailure, makeMessage, JetStreamHarness } from '../../../support/pipeline-harness.js';

describe('on a broker that supports delayed naks, the pipeline', () => {
  it('naks with the retry delay, and handles the redelivery immediately', async () => {
    const { pipeline, runs } = new JetStreamHarness({ ackWaitMs: 1_000 });
    const nakDelays: number[] = [];
    const first = Object.assign(makeMessage(1), { retryAfter: (ms: number) => nakDelays.push(ms) > 0 });
    pipeline.accept(first);
    await settled();
    await runs[0]!.fail(new LaterFailure(5_000));
    expect(nakDelays).toEqual([5_000]);
    pipeline.accept(makeMessage(1, { redeliveryCount: 1 }));
    await settled();
    expect(runs).toHaveLength(2);
  });

  it('does not nak with maxInFlight: 1, and does not count early redeliveries as failures', async () => {
    const harness = new JetStreamHarness({ ackWaitMs: 1_000, maxInFlight: 1, queueGroup: 'orders' });
    const nakDelays: number[] = [];
    const deliver = async (redeliveryCount: number) => {
      const retryAfter = (ms: number) => nakDelays.push(ms) > 0;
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
    expect(nakDelays).toEqual([]);
    expect(harness.eventsOf('handlerError').map(({ deliveries }) => deliveries)).toEqual([1, 2]);
  });

  it('tracks the retry time itself once the session is lost', async () => {
    const { clock, pipeline, runs } = new JetStreamHarness({ ackWaitMs: 1_000 });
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

/** As with `jetstream({ extendAckWait: true })`. */
const createExtending = (options: object) => new JetStreamHarness(options, undefined, { allowsLongRuns: true });

describe('on a broker that supports in-progress acks, the pipeline', () => {
  it('sends three per ack wait while the handler runs, and none afterwards', async () => {
    const { clock, pipeline, runs } = createExtending({ ackWaitMs: 3_000 });
    let reported = 0;
    pipeline.accept(Object.assign(makeMessage(1), { extend: () => Promise.resolve((reported += 1) > 0) }));
    await settled();
    await clock.advance(3_000);
    expect(reported).toBe(3);
    await runs[0]!.succeed();
    await clock.advance(10_000);
    expect(reported).toBe(3);
    expect(clock.pendingCount()).toBe(0);
  });

  it('with timeoutMs sends one every 5 s, however long the ack wait is', async () => {
    const { clock, pipeline } = createExtending({ ackWaitMs: 600_000, timeoutMs: 600_000 });
    let reported = 0;
    pipeline.accept(Object.assign(makeMessage(1), { extend: () => Promise.resolve((reported += 1) > 0) }));
    await clock.advance(30_000);
    expect(reported).toBe(6);
  });

  it('also sends them for events that wait in a lane', async () => {
    const { clock, pipeline } = createExtending({ ackWaitMs: 3_000, lane: () => 'one' });
    const reported: number[] = [];
    for (const sequence of [1, 2]) {
      pipeline.accept(
        Object.assign(makeMessage(sequence), { extend: () => Promise.resolve(reported.push(sequence) > 0) }),
      );
    }
    await settled();
    await clock.advance(1_000);
    expect(reported).toEqual([1, 2]);
  });

  it.each([true, false])(
    'follows a limit whose mayOutlastAckWait is %s, also for a replay',
    async (mayOutlastAckWait) => {
      const limit = { burst: 1, mayOutlastAckWait, tryTake: () => false, cancel: () => undefined };
      const { clock, pipeline } = new JetStreamHarness({ ackWaitMs: 3_000 }, () => limit);
      const extended: string[] = [];
      const extend = (name: string) => () => Promise.resolve(extended.push(name) > 0);
      pipeline.accept(Object.assign(makeMessage(1), { extend: extend('delivered') }));
      const carrier = { message: { extend: extend('replayed') }, ackDeadlineMs: Infinity, extended: () => undefined };
      pipeline.acceptFrom(makeMessage(2), { kind: 'replayed', carrier });
      await clock.advance(1_000);
      expect(extended).toEqual(mayOutlastAckWait ? ['delivered', 'replayed'] : []);
    },
  );

  it('still releases the lane of a failed event if one is confirmed after the failure', async () => {
    const { clock, pipeline, runs } = createExtending({ ackWaitMs: 3_000, lane: () => 'one' });
    const extend = () => new Promise((resolve) => clock.after(10, () => resolve(true)));
    for (const sequence of [1, 2]) pipeline.accept(Object.assign(makeMessage(sequence), { extend }));
    await clock.advance(1_000);
    await runs[0]!.fail(new Error('no'));
    await clock.advance(6_000);
    expect(runs).toHaveLength(2);
  });

  it('allows an in-process retry within the extended ack wait', async () => {
    const { clock, pipeline, runs } = createExtending({ ackWaitMs: 3_000, retry: { attempts: 2, delayMs: 100 } });
    pipeline.accept(Object.assign(makeMessage(1), { extend: () => Promise.resolve(true) }));
    await settled();
    await clock.advance(5_000);
    await runs[0]!.fail(new Error('not yet'));
    await clock.advance(200);
    expect(runs).toHaveLength(2);
  });
});

describe('when in-progress acks do not reach the broker, the pipeline', () => {
  /**
   * Two events of one lane, half a second apart; the first is running. The flag controls whether in-progress acks
   * arrive.
   */
  async function cutOff(isReachable: () => boolean, options: object = {}) {
    const harness = createExtending({ ackWaitMs: 3_000, lane: () => 'one', ...options });
    const reportedAtMs: number[] = [];
    const fromMs = harness.clock.nowMs();
    const extend = () => {
      reportedAtMs.push(harness.clock.nowMs() - fromMs);
      return Promise.resolve(isReachable());
    };
    harness.pipeline.accept(Object.assign(makeMessage(1), { extend }));
    await harness.clock.advance(500);
    harness.pipeline.accept(Object.assign(makeMessage(2), { extend }));
    await settled();
    return { clock: harness.clock, runs: harness.runs, harness, reportedAtMs };
  }
  const takesTurns = { queueGroup: 'orders', durableName: 'orders', singleActive: true };

  it('does not start an event whose ack wait has expired, since it will be redelivered', async () => {
    const { clock, runs, harness } = await cutOff(() => false);
    await clock.advance(3_000);
    await runs[0]!.succeed();
    await clock.advance(3_000);
    expect(runs).toHaveLength(1);
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ sequence: 2, reason: 'expired' }]);
  });

  it('sends no in-progress ack after the ack wait, when another member may have the event', async () => {
    const { clock, reportedAtMs } = await cutOff(() => false);
    await clock.advance(9_000);
    expect(reportedAtMs).toEqual([1_000, 1_000, 2_000, 2_000, 3_000]);
  });

  it('starts no handler until the broker is reachable again, since another member may take over', async () => {
    let isDelivered = false;
    const { clock, runs } = await cutOff(() => isDelivered, takesTurns);
    await clock.advance(2_100);
    await runs[0]!.succeed();
    expect(runs).toHaveLength(1);
    isDelivered = true;
    await clock.advance(400);
    expect(runs).toHaveLength(2);
  });

  it('reports once that another member may run concurrently with a handler', async () => {
    const { clock, runs, harness } = await cutOff(() => false, takesTurns);
    await clock.advance(3_500);
    await runs[0]!.succeed();
    const risk = { sequence: 1, tookMs: 4_000, ackWaitMs: 3_000, orderAtRisk: true };
    expect(harness.eventsOf('ackWaitNear')).toMatchObject([risk]);
  });
});

describe('on a broker with a single active consumer, a handover', () => {
  const getLane = (id: unknown): string => String(Number(id) % 2);

  function createHarness(...ids: number[]) {
    const harness = new JetStreamHarness({ ackWaitMs: 3_000, concurrency: 2, lane: getLane }, undefined, {
      allowsLongRuns: true,
    });
    const released: number[] = [];
    const accept = (id: number): void =>
      harness.pipeline.accept(
        Object.assign(makeMessage(id, { data: String(id) }), { release: () => released.push(id) > 0 }),
      );
    ids.forEach(accept);
    return { ...harness, pipeline: harness.pipeline, runs: harness.runs, released, accept };
  }

  it('releases waiting events in order, and lets running handlers finish', async () => {
    const { pipeline, runs, released } = createHarness(1, 2, 3, 4, 5);
    await settled();
    pipeline.releaseWaiting();
    expect(released).toEqual([3, 4, 5]);
    expect(pipeline.waitingCount()).toBe(0);
    for (const run of runs) await run.succeed();
    expect(runs.map(({ data }) => data)).toEqual([1, 2]);
  });

  it('keeps the lane of a running handler in case its events return', async () => {
    const { pipeline, runs, accept } = createHarness(1, 3);
    await settled();
    pipeline.releaseWaiting();
    accept(3);
    await settled();
    expect(runs).toHaveLength(1);
    await runs[0]!.succeed();
    expect(runs.map(({ data }) => data)).toEqual([1, 3]);
  });

  it('keeps a lane blocked, and reports the stall, while the redelivery of its failed event is overdue', async () => {
    const { pipeline, runs, clock, accept } = createHarness();
    let mayBeRedelivered = true;
    const pinned = { release: () => true, extend: async () => true, mayBeRedelivered: async () => mayBeRedelivered };
    for (const id of [1, 3]) pipeline.accept(Object.assign(makeMessage(id, { data: String(id) }), pinned));
    await settled();
    await runs[0]!.fail(new Error('not yet'));
    await clock.advance(20_000);
    accept(2);
    await settled();
    await runs[1]!.succeed();
    expect(pipeline.stalls.findStalls(Infinity)).toMatchObject([{ kind: 'lane', sequence: 1 }]);
    mayBeRedelivered = false;
    await clock.advance(3_000);
    expect(runs.map(({ data }) => data)).toEqual([1, 2, 3]);
  });

  it('keeps the lane of a failed event, which may be redelivered here', async () => {
    const { pipeline, runs, released, accept } = createHarness(1, 3);
    await settled();
    await runs[0]!.fail(new Error('not yet'));
    pipeline.releaseWaiting();
    expect(released).toEqual([1, 3]);
    accept(3);
    await settled();
    expect(runs).toHaveLength(1);
    accept(1);
    await settled();
    await runs[1]!.succeed();
    expect(runs.map(({ data }) => data)).toEqual([1, 1, 3]);
  });
});
