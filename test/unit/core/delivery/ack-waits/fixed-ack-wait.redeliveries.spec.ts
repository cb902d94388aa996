import { describe, expect, it } from 'vitest';

import type { StanSubscriptionOptions } from '../../../../../lib/core/options/subscription.js';
import { PipelineHarness } from '../../../../support/pipeline-harness.js';

const ackWaitMs = 10_000;
const oneSlot = { concurrency: 1 };
const lane = { lane: () => 'all' };
const onDelivery = { ackMode: 'onDelivery' } as const;

function createInstance(options: StanSubscriptionOptions) {
  const socket = { isConnected: true, readUpToMs: Infinity };
  const harness = new PipelineHarness(
    { queueGroup: 'prices', durableName: 'prices', ackWaitMs, ...options },
    undefined,
    {
      isConnected: () => socket.isConnected,
      getReadUpToMs: () => socket.readUpToMs,
    },
  );
  const { clock, pipeline } = harness;
  return {
    harness,
    clock,
    started: () => harness.runs.map(({ sequence }) => sequence),
    arrive: (sequence: number, redeliveryCount = 0) => harness.arrive(sequence, { redeliveryCount }),
    finishAfter: (ms: number) => clock.advance(ms).then(() => harness.lastRun().succeed()),
    disconnect: () => (socket.isConnected = false),
    reconnect: (isNewSession = false) => {
      socket.isConnected = true;
      pipeline.reconnected(isNewSession);
    },
    /** Blocks the process. Afterwards `read` delivers the messages that have waited in its socket. */
    block: async (ms: number, read: () => Promise<unknown>) => {
      socket.readUpToMs = clock.nowMs();
      clock.block(ms);
      await read();
      socket.readUpToMs = Infinity;
    },
  };
}

describe('after an awaited redelivery, the next event', () => {
  it.each([
    ['starts with little ack wait left if the instance is alone', oneSlot, {}, true],
    ['starts with little ack wait left in a lane', lane, {}, true],
    ['waits if it has no room for a run like the last', oneSlot, { runMs: 40 }, false],
    ['needs no room for a run with onDelivery', { ...oneSlot, ...onDelivery }, { runMs: 40 }, true],
    ['waits if another member has had the awaited event', lane, { redeliveryCount: 2, gapMs: 300 }, false],
    ['waits if another member receives new events', oneSlot, { next: 4, gapMs: 300 }, false],
    ['starts in a lane although another member receives new events', lane, { next: 4, gapMs: 300 }, true],
    ['keeps a small margin in a lane if another member receives new events', lane, { next: 4 }, false],
  ])('%s', async (_title, options, { next = 3, gapMs = 60, runMs = 5, redeliveryCount = 1 }, starts) => {
    const { clock, arrive, finishAfter, started } = createInstance(options);
    await arrive(1);
    await clock.advance(1_000);
    await arrive(2);
    await clock.advance(gapMs);
    await arrive(next);
    await finishAfter(ackWaitMs - gapMs - 500);
    await clock.advance(500);
    expect(started()).toEqual([1]);
    await arrive(2, redeliveryCount);
    await finishAfter(runMs);
    expect(started()).toEqual(starts ? [1, 2, next] : [1, 2]);
  });
});

describe.each([
  ['one slot', oneSlot],
  ['one slot and no queue group', { ...oneSlot, queueGroup: false as const }],
  ['one slot and onDelivery', { ...oneSlot, ...onDelivery }],
  ['a lane', lane],
])('with %s, an event whose redelivery fell due during a disconnect', (_title, options) => {
  async function loseRedelivery({ downMs = 2_000, isNewSession = false } = {}) {
    const instance = createInstance(options);
    await instance.arrive(1);
    await instance.arrive(2);
    instance.disconnect();
    await instance.finishAfter(ackWaitMs + 1);
    await instance.clock.advance(downMs);
    instance.reconnect(isNewSession);
    await instance.clock.advance(3_000);
    await instance.arrive(3);
    return instance;
  }

  it.each([2_000, 22_000])(
    'keeps its position until the next redelivery if the connection returns %i ms later',
    async (downMs) => {
      const { clock, arrive, finishAfter, started } = await loseRedelivery({ downMs });
      await clock.advance(5_000);
      await arrive(2, 2);
      await finishAfter(5);
      expect(started()).toEqual([1, 2, 3]);
    },
  );

  it('loses its position one ack wait after the reconnect', async () => {
    const { clock, started } = await loseRedelivery();
    await clock.advance(7_499);
    expect(started()).toEqual([1]);
    await clock.advance(1);
    expect(started()).toEqual([1, 3]);
  });

  it('does not hold up later events if a new session has not received it', async () => {
    const { started } = await loseRedelivery({ downMs: 12_000, isNewSession: true });
    expect(started()).toEqual([1, 3]);
  });

  it('loses its position although the connection keeps flapping', async () => {
    const { clock, arrive, reconnect, started } = await loseRedelivery();
    for (const redeliveryCount of [1, 2, 3, 4]) {
      reconnect();
      await clock.advance(ackWaitMs);
      await arrive(3, redeliveryCount);
    }
    expect(started()).toEqual([1, 3]);
  });
});

describe.each([
  ['one slot', oneSlot],
  ['a lane', lane],
])('with onDelivery and %s, a process that was blocked', (_title, ordering) => {
  const options = { ...ordering, ...onDelivery };

  it('neither acks nor starts a redelivery whose ack wait has passed in the socket', async () => {
    const { clock, arrive, block, finishAfter, started } = createInstance(options);
    await arrive(1);
    await arrive(2);
    let stale;
    await block(ackWaitMs * 2.5, async () => (stale = await arrive(2, 1)));
    await finishAfter(0);
    await clock.advance(ackWaitMs * 2);
    await arrive(3);
    expect([started(), stale.acks]).toEqual([[1, 3], 0]);
  });

  it.each([
    ['does not start a new event that was stored more than an ack wait ago', ackWaitMs + 1, []],
    ['starts a new event that was stored at the end of the block', 100, [1]],
  ])('%s', async (_case, ageMs, expected) => {
    const { harness, clock, block, started } = createInstance(options);
    await block(ackWaitMs * 2, () => harness.arrive(1, { timestampNs: (clock.epochMs() - ageMs) * 1e6 }));
    expect(started()).toEqual(expected);
  });

  it('continues at once and in order if all redeliveries are in its own socket', async () => {
    const { arrive, block, finishAfter, started } = createInstance(options);
    for (const sequence of [1, 2, 3]) await arrive(sequence);
    await block(ackWaitMs * 2.5, async () => {
      await finishAfter(0);
      for (const count of [0, 1, 2])
        for (const sequence of count === 0 ? [4] : [4, 2, 3]) await arrive(sequence, count);
    });
    await finishAfter(5);
    await finishAfter(5);
    expect(started()).toEqual([1, 2, 3, 4]);
  });
});
