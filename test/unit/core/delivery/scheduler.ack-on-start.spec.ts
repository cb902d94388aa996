import { describe, expect, it } from 'vitest';

import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { settled } from '../../../support/fake-clock.js';
import { makeMessage, PipelineHarness } from '../../../support/pipeline-harness.js';

const ackWaitMs = 10_000;
const group = { ackMode: 'onDelivery', queueGroup: 'mails', durableName: 'mails', concurrency: 1, ackWaitMs } as const;

/** Event 1 is running, and event 2 waits for its slot. */
async function createBacklog(options: StanSubscriptionOptions = {}, canExtendAckWait = false, fields = {}) {
  const server = { replies: true, isConnected: true, pingCount: 0 };
  const harness = new PipelineHarness({ ...group, ...options }, undefined, {
    canExtendAckWait,
    isConnected: () => server.isConnected,
    ping: async () => ((server.pingCount += 1), server.replies && server.isConnected),
  });
  const running = await harness.arrive(1);
  const waiting = Object.assign(makeMessage(2), fields);
  harness.pipeline.accept(waiting);
  await settled();
  const pass = async (ms: number) => {
    await harness.clock.advance(ms);
    await settled();
  };
  const finishAfter = async (ms: number) => {
    await pass(ms);
    await harness.lastRun().succeed();
    await settled();
  };
  const started = () => harness.runs.map(({ sequence }) => sequence);
  return { harness, server, running, waiting, pass, finishAfter, started };
}

describe.each([
  ['STAN', false],
  ['JetStream', true],
])('onDelivery with a durable on %s', (_broker, canExtend) => {
  it('acks an event when it starts, without a ping if it has just arrived, and retries no failure', async () => {
    const { harness, server, running, waiting } = await createBacklog({}, canExtend);
    expect([running.acks, waiting.acks]).toEqual([1, 0]);
    await harness.lastRun().fail(new Error('planned failure'));
    expect([running.acks, waiting.acks, server.pingCount]).toEqual([1, 1, 0]);
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'lost' }]);
  });

  it('lets the driver write the ack of a queued event before its handler is called', async () => {
    const steps: string[] = [];
    const ack = () => (setImmediate(() => steps.push('written')), true);
    const { harness, finishAfter } = await createBacklog({}, canExtend, { ack });
    harness.handleAtOnce = () => void steps.push('called');
    await finishAfter(100);
    expect(steps).toEqual(['written', 'called']);
  });

  it.each(['pause', 'stop'] as const)('leaves a waiting event unacked after %s()', async (method) => {
    const { harness, waiting, finishAfter, started } = await createBacklog({}, canExtend);
    harness.pipeline[method]();
    await finishAfter(0);
    expect([started(), waiting.acks]).toEqual([[1], 0]);
  });

  it.each([
    ['is silent', 'replies', 100],
    ['has just disconnected', 'isConnected', 0],
  ] as const)('starts no event while the server %s, and continues afterwards', async (_title, flag, runMs) => {
    const { harness, server, pass, finishAfter, started } = await createBacklog({}, canExtend);
    server[flag] = false;
    await finishAfter(runMs);
    await harness.arrive(3);
    await pass(2_000);
    expect(started()).toEqual([1]);
    server[flag] = true;
    await pass(250);
    expect(started()).toEqual([1, 2]);
  });

  it.each([
    ['does not start an event that a stalled connection has held up', false, [1]],
    ['starts an event that a new connection has redelivered', true, [1, 2]],
  ])('after a long silence, %s', async (_title, isReconnected, expected) => {
    const { harness, server, pass, finishAfter, started } = await createBacklog({}, canExtend);
    server.replies = false;
    await finishAfter(100);
    await pass(ackWaitMs);
    if (isReconnected) harness.pipeline.reconnected();
    await harness.arrive(2, { redeliveryCount: 1 });
    server.replies = true;
    await pass(250);
    expect(started()).toEqual(expected);
  });

  it.each([
    ['does not start in a queue group', {}, [1]],
    ['starts if there is no queue group', { queueGroup: false as const }, [1, 2]],
  ])('an event whose ack wait is nearly over %s', async (_title, options, expected) => {
    const { finishAfter, started } = await createBacklog(options, canExtend);
    await finishAfter(ackWaitMs - 500);
    expect(started()).toEqual(expected);
  });

  it('forgets a silence during which it was paused', async () => {
    const { harness, server, pass, finishAfter, started } = await createBacklog({}, canExtend);
    server.replies = false;
    await finishAfter(100);
    harness.pipeline.pause();
    await pass(ackWaitMs);
    server.replies = true;
    harness.pipeline.resume();
    for (const sequence of [2, 3]) await harness.arrive(sequence);
    await finishAfter(100);
    expect(started()).toEqual([1, 2, 3]);
  });

  it('does not run an event whose session has ended until it is redelivered', async () => {
    const { harness, finishAfter, started } = await createBacklog({}, canExtend, { ack: () => false });
    await finishAfter(100);
    expect(started()).toEqual([1]);
    await harness.arrive(2, { redeliveryCount: 1 });
    expect(started()).toEqual([1, 2]);
  });

  it('acks the redelivery of a running event, and does not run it again', async () => {
    const { harness, finishAfter, started } = await createBacklog({}, canExtend);
    const again = await harness.arrive(1, { redeliveryCount: 1 });
    await finishAfter(0);
    await finishAfter(0);
    expect([started(), again.acks]).toEqual([[1, 2], 1]);
  });
});

describe('a waiting event with onDelivery on JetStream', () => {
  it('is extended, so that it keeps its position', async () => {
    const { finishAfter, started } = await createBacklog({}, true, { extend: async () => true });
    await finishAfter(ackWaitMs * 2);
    expect(started()).toEqual([1, 2]);
  });

  it('does not start if its extension is confirmed only after its ack wait', async () => {
    const confirmations: ((isExtended: boolean) => void)[] = [];
    const extend = () => new Promise((resolve) => confirmations.push(resolve));
    const { pass, finishAfter, started } = await createBacklog({}, true, { extend });
    await pass(ackWaitMs + 1);
    for (const confirm of confirmations) confirm(true);
    await finishAfter(0);
    expect(started()).toEqual([1]);
  });

  it('does not start in the last second of a short ack wait if the server may have restarted', async () => {
    const { harness, finishAfter, started } = await createBacklog({ ackWaitMs: 4_000 }, true);
    harness.pipeline.reconnected();
    await finishAfter(3_000);
    expect(started()).toEqual([1]);
  });

  it('does not start after another member has taken over', async () => {
    const { harness, finishAfter, started } = await createBacklog({}, true);
    harness.pipeline.replacedByPeer();
    await finishAfter(100);
    expect(started()).toEqual([1]);
  });
});

describe('a waiting event with onDelivery on STAN', () => {
  it.each([
    ['has its whole ack wait if it is redelivered on time', 0, 1, [1, 2]],
    ['has a shorter ack wait if a leaving member may have handed it over', 400, 2, [1]],
    ['has a shorter ack wait if it is redelivered late', 1_500, 1, [1]],
  ])('%s', async (_title, lateMs, redeliveryCount, expected) => {
    const { harness, pass, finishAfter, started } = await createBacklog();
    await pass(ackWaitMs + lateMs);
    await harness.arrive(2, { redeliveryCount });
    await finishAfter(ackWaitMs - 2_000);
    expect(started()).toEqual(expected);
  });

  it.each([
    ['on time', {}, [ackWaitMs], 1, 0],
    ['after another member has had it', {}, [ackWaitMs * 2], 2, 0],
    ['a whole ack wait late', {}, [ackWaitMs * 2], 1, 1],
    ['late twice in a row', {}, [ackWaitMs * 1.4, ackWaitMs * 1.4], 1, 1],
    ['after a resume', { isResumed: true }, [ackWaitMs], 1, 1],
    ['early, by a restarted server', {}, [ackWaitMs / 2], 1, 1],
    ['with a count that has started over', { redeliveryCount: 3 }, [ackWaitMs], 1, 1],
  ])('is acked on arrival only if it may be overdue: redelivered %s', async (_title, first, gaps, count, acks) => {
    const { harness, pass, finishAfter, started } = await createBacklog({}, false, first);
    let last;
    for (const [index, gapMs] of gaps.entries()) {
      await pass(gapMs);
      last = await harness.arrive(2, { redeliveryCount: count + index });
    }
    expect(last?.acks).toBe(acks);
    await finishAfter(0);
    expect([started(), last?.acks]).toEqual([[1, 2], 1]);
  });

  it('is acked on arrival if it is overdue after it has expired here', async () => {
    const { harness, pass, finishAfter } = await createBacklog({}, false, { isResumed: true });
    await finishAfter(ackWaitMs * 2 + 1_000);
    await harness.arrive(3);
    await pass(100);
    expect((await harness.arrive(2, { redeliveryCount: 1 })).acks).toBe(1);
  });

  it('is not acked on arrival while a whole window of acked events waits', async () => {
    const { harness, pass, finishAfter } = await createBacklog({ maxInFlight: 2 });
    for (const sequence of [3, 4]) await harness.arrive(sequence);
    await pass(ackWaitMs * 2);
    const acks = [];
    for (const sequence of [2, 3, 4]) acks.push((await harness.arrive(sequence, { redeliveryCount: 1 })).acks);
    await finishAfter(ackWaitMs);
    acks.push((await harness.arrive(4, { redeliveryCount: 2 })).acks);
    expect(acks).toEqual([1, 1, 0, 1]);
  });

  it('is not acked on arrival if a silent connection may have held it up', async () => {
    const { harness, server, pass, finishAfter } = await createBacklog();
    server.replies = false;
    await finishAfter(100);
    await pass(ackWaitMs * 2);
    expect((await harness.arrive(2, { redeliveryCount: 1 })).acks).toBe(0);
  });

  describe.each([
    ['one slot', {}],
    ['a lane', { concurrency: 4, lane: () => 'all' }],
  ])('that was acked on arrival, with %s,', (_title, options) => {
    it('does not overtake an earlier event in a drain', async () => {
      const { harness, pass, finishAfter, started } = await createBacklog(options);
      await harness.arrive(3);
      for (const redeliveryCount of [1, 2]) {
        await pass(ackWaitMs);
        await harness.arrive(2, { redeliveryCount });
      }
      await harness.arrive(3, { redeliveryCount: 1 });
      harness.pipeline.stop();
      await finishAfter(100);
      await finishAfter(100);
      expect(started()).toEqual([1, 2, 3]);
    });

    it.each(['pause', 'stop'] as const)('still runs after %s(), unlike an unacked one', async (method) => {
      const { harness, server, pass, finishAfter, started } = await createBacklog(options, false, { isResumed: true });
      await pass(ackWaitMs);
      await harness.arrive(2, { redeliveryCount: 1 });
      const unacked = await harness.arrive(3);
      harness.pipeline[method]();
      server.replies = false;
      await pass(100);
      expect(started()).toEqual([1]);
      await finishAfter(100);
      await finishAfter(100);
      await harness.pipeline.whenIdle();
      harness.pipeline.resume();
      expect([started(), unacked.acks]).toEqual([[1, 2], 0]);
    });
  });

  it('is not overtaken at the end of its ack wait if the handler has several slots', async () => {
    const { harness, pass, finishAfter, started } = await createBacklog({ concurrency: 2 });
    await harness.arrive(3);
    await pass(ackWaitMs / 2);
    await harness.arrive(4);
    await finishAfter(ackWaitMs / 2 - 500);
    await pass(500);
    await harness.arrive(3, { redeliveryCount: 1 });
    expect(started()).toEqual([1, 2, 3]);
  });

  it('is not overtaken while a resumed durable postpones its redelivery', async () => {
    const { harness, pass, finishAfter, started } = await createBacklog({}, false, { isResumed: true });
    await pass(ackWaitMs);
    await harness.arrive(3);
    await finishAfter(2_000);
    await harness.arrive(2, { redeliveryCount: 2 });
    expect(started()).toEqual([1, 2]);
  });
});
