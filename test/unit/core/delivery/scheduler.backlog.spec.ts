import { describe, expect, it } from 'vitest';

import { EventTable } from '../../../../lib/core/delivery/event-table.js';
import { delivered } from '../../../../lib/core/delivery/sources.js';
import { ConnectionLimit } from '../../../../lib/core/limits/connection-limit.js';
import { FakeClock, settled } from '../../../support/fake-clock.js';
import { JetStreamHarness, LaterFailure, makeMessage, PipelineHarness } from '../../../support/pipeline-harness.js';

const group = { queueGroup: 'orders', durableName: 'orders', ackWaitMs: 10_000 };
const started = ({ runs }: PipelineHarness) => runs.map(({ sequence }) => sequence);

async function arriveAll(harness: PipelineHarness, count: number, features = (_sequence: number) => ({})) {
  for (let sequence = 1; sequence <= count; sequence += 1)
    harness.pipeline.accept(Object.assign(makeMessage(sequence), features(sequence)));
  await settled();
}

/** Lets the runs that have started take `ms`. */
async function finishAfter(harness: PipelineHarness, ms: number) {
  await harness.clock.advance(ms);
  for (const run of [...harness.runs]) await run.succeed();
}

describe('a retry that has queued behind other events', () => {
  async function queueRetry(features: () => object, Harness = JetStreamHarness) {
    const harness = new Harness({ ...group, concurrency: 1 });
    await arriveAll(harness, 2, features);
    await harness.lastRun().fail(new LaterFailure(1_000));
    await finishAfter(harness, 6_000);
    return started(harness);
  }

  it('gets a new ack wait when it starts', async () => {
    let restarts = 0;
    expect([await queueRetry(() => ({ restartAckWait: () => (restarts += 1) > 0 })), restarts]).toEqual([[1, 2, 1], 1]);
  });

  it('gets one too if it starts on time', async () => {
    const harness = new JetStreamHarness({ ...group, retry: { attempts: 2, delayMs: 100, jitter: 0 } });
    let restarts = 0;
    await arriveAll(harness, 1, () => ({ restartAckWait: () => (restarts += 1) > 0 }));
    await harness.clock.advance(6_000);
    await harness.lastRun().fail(new Error('timeout'));
    await harness.clock.advance(100);
    expect([started(harness), restarts]).toEqual([[1, 1], 1]);
  });

  it('does not start with too little of an ack wait that cannot be restarted', async () => {
    expect(await queueRetry(() => ({}), PipelineHarness)).toEqual([1, 2]);
  });

  it('is made up in the next delivery if it has expired, so that the event still becomes a dead letter', async () => {
    const retry = { attempts: 2, delayMs: 100 };
    const harness = new PipelineHarness({
      ...group,
      concurrency: 1,
      retry,
      maxDeliveries: 1,
      deadLetter: { subject: 'dead' },
    });
    await arriveAll(harness, 2);
    await harness.lastRun().fail(new Error('no'));
    await finishAfter(harness, 11_000);
    await harness.arrive(1, { redeliveryCount: 1 });
    await harness.lastRun().fail(new Error('no'));
    expect([started(harness), harness.deadLetters.length]).toEqual([[1, 2, 1], 1]);
  });
});

it('a handler asks for an event per free slot, and for as many as it has finished in the last second', async () => {
  const harness = new PipelineHarness({ ...group, concurrency: 2 });
  const demands = [harness.pipeline.demand()];
  await arriveAll(harness, 3);
  demands.push(harness.pipeline.demand());
  await finishAfter(harness, 10);
  demands.push(harness.pipeline.demand());
  await harness.clock.advance(2_000);
  expect([...demands, harness.pipeline.demand()]).toEqual([2, 0, 3, 1]);
});

describe('a handler that has fetched nine events in advance', () => {
  async function prefetch(options = {}) {
    const harness = new JetStreamHarness({ ...group, concurrency: 1, maxInFlight: 10, ...options });
    harness.pipeline.demand();
    await arriveAll(harness, 30);
    for (let count = 0; count < 20; count += 1) await harness.lastRun().succeed();
    return harness;
  }

  it('asks for more once a third of them have started', async () => {
    const harness = await prefetch();
    while (harness.pipeline.demand() === 0) await harness.lastRun().succeed();
    expect(harness.pipeline.waitingCount()).toBe(6);
  });

  it('asks for more at once if a retry queues', async () => {
    const harness = await prefetch();
    await harness.lastRun().fail(new LaterFailure(1));
    expect(harness.pipeline.demand()).toBe(0);
    await harness.clock.advance(1);
    expect(harness.pipeline.demand()).toBeGreaterThan(0);
  });

  it.each([
    [{ inbox: { id: 'header' } }, true],
    [{ version: { stream: 'orders', key: String, version: Number } }, true],
    [{}, false],
  ])('with %o, may delay its acks until it is paused: %s', async (options, mayDelay) => {
    const { pipeline } = await prefetch(options);
    expect(pipeline.mayDelayAck()).toBe(mayDelay);
    pipeline.pause();
    expect(pipeline.mayDelayAck()).toBe(false);
  });
});

it('a handler asks for no event in advance after a long run', async () => {
  const harness = new PipelineHarness({ ...group, concurrency: 1 });
  await arriveAll(harness, 1);
  await harness.clock.advance(5_000);
  harness.pipeline.demand();
  await harness.lastRun().succeed();
  expect(harness.pipeline.demand()).toBe(1);
});

it.each([new Error('timeout'), new LaterFailure(1)])(
  'a handler asks for a new event although others wait for a retry after %s',
  async (error) => {
    const harness = new PipelineHarness({ ...group, concurrency: 1 });
    await arriveAll(harness, 3);
    for (let count = 0; count < 3; count += 1) await harness.lastRun().fail(error);
    await harness.clock.advance(2_000);
    await arriveAll(harness, 3);
    harness.pipeline.demand();
    await harness.lastRun().fail(error);
    expect([harness.pipeline.waitingCount(), harness.pipeline.demand()]).toEqual([1, 2]);
  },
);

describe('events that wait for a database connection', () => {
  function createHandlers(maxTransactions = () => 1) {
    const slots = new ConnectionLimit({ maxTransactions });
    return [new PipelineHarness(group, () => slots), new PipelineHarness(group, () => slots), slots] as const;
  }

  it('are not running, are no stall, and do not start after a stop', async () => {
    const [harness] = createHandlers();
    await arriveAll(harness, 3);
    expect([harness.pipeline.runningCount(), harness.pipeline.waitingCount()]).toEqual([1, 2]);
    await harness.clock.advance(30_000);
    expect(harness.pipeline.stalls.listFailingEvents(Infinity)).toMatchObject([{ state: 'hanging' }]);
    await harness.arrive(4);
    harness.pipeline.stop();
    await harness.lastRun().succeed();
    expect(started(harness)).toEqual([1]);
  });

  it('of different handlers take turns', async () => {
    const [one, other] = createHandlers();
    await arriveAll(one, 4);
    await arriveAll(other, 2);
    await one.lastRun().succeed();
    await one.lastRun().succeed();
    expect([started(one), started(other)]).toEqual([[1, 2], [1]]);
  });

  it('start when a run releases its connection early, or the limit grows', async () => {
    let limit = 1;
    const [harness, , slots] = createHandlers(() => limit);
    await arriveAll(harness, 4);
    harness.runs[0]!.delivery.releaseConnection();
    await harness.runs[0]!.succeed();
    expect(started(harness)).toEqual([1, 2]);
    limit = 2;
    slots.serve();
    expect(started(harness)).toEqual([1, 2, 3]);
  });
});

describe('the record of an event', () => {
  it('is up to date when a listener is called', async () => {
    const harness = new PipelineHarness({ ackWaitMs: 1_000, concurrency: 1 });
    const seen: unknown[] = [];
    harness.onEvent = ({ type }) =>
      seen.push([type, harness.pipeline.table.hasFailedInFlight(1), harness.pipeline.waitingCount()]);
    await arriveAll(harness, 2);
    await harness.clock.advance(1_000);
    await harness.lastRun().fail(new Error('no'));
    expect(seen).toContainEqual(['handlerError', true, 1]);
    expect(seen).toContainEqual(['deliverySkipped', true, 0]);
  });

  it('does not change the context of an earlier delivery, whose ack settles a queued redelivery', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual', concurrency: 1 });
    await arriveAll(harness, 2);
    await harness.runs[0]!.succeed();
    const again = await harness.arrive(1, { redeliveryCount: 1 });
    const { delivery } = harness.runs[0]!;
    delivery.ack();
    await harness.lastRun().succeed();
    expect([delivery.message.redeliveryCount, again.acks, started(harness)]).toEqual([0, 1, [1, 2]]);
  });

  it('keeps no payload while the event is away', async () => {
    const harness = new PipelineHarness();
    await harness.arrive(1, { data: '"large"' });
    const { delivery } = harness.lastRun();
    await harness.lastRun().fail(new Error('no'));
    expect([delivery.event.message.data.length, delivery.message.data.length]).toEqual([0, 7]);
  });

  it('is forgotten, oldest first, when the table is full of events that are away', () => {
    const table = new EventTable({ ackWaitMs: 1_000 }, new FakeClock(), 2);
    for (const sequence of [1, 2, 1, 3]) {
      const event = table.admit(makeMessage(sequence), delivered, 0);
      event.endDelivery();
      table.update(event);
    }
    expect([1, 2, 3].filter((sequence) => table.find(makeMessage(sequence)) !== undefined)).toEqual([1, 3]);
  });
});

it('events that were acked on arrival run once each through a pause and a resume', async () => {
  const harness = new PipelineHarness({ ackMode: 'onDelivery', concurrency: 1 });
  await arriveAll(harness, 2);
  harness.pipeline.pause();
  harness.pipeline.resume();
  await finishAfter(harness, 1);
  await finishAfter(harness, 1);
  expect(started(harness)).toEqual([1, 2]);
});
