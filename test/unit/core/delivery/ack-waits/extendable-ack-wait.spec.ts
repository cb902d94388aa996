import { describe, expect, it } from 'vitest';

import type { ReleasedEvent } from '../../../../../lib/core/driver/driver.js';
import { DrainTimeoutError } from '../../../../../lib/core/errors/connection.js';
import { settled } from '../../../../support/fake-clock.js';
import { JetStreamHarness, LaterFailure, makeMessage } from '../../../../support/pipeline-harness.js';

const group = { queueGroup: 'orders', durableName: 'orders', ackWaitMs: 10_000 };
const started = ({ runs }: JetStreamHarness) => runs.map(({ sequence }) => sequence);

async function arriveAll(harness: JetStreamHarness, count: number, features = (_sequence: number) => ({})) {
  for (let sequence = 1; sequence <= count; sequence += 1)
    harness.pipeline.accept(Object.assign(makeMessage(sequence), features(sequence)));
  await settled();
}

/** Lets the runs that have started take `ms`. */
async function finishAfter(harness: JetStreamHarness, ms: number) {
  await harness.clock.advance(ms);
  for (const run of [...harness.runs]) await run.succeed();
}

describe('a queued event', () => {
  async function queueFor(ms: number) {
    const harness = new JetStreamHarness({ ...group, concurrency: 1 });
    const restarted: number[] = [];
    await arriveAll(harness, 2, (sequence) => ({ restartAckWait: () => restarted.push(sequence) > 0 }));
    await finishAfter(harness, ms);
    return [started(harness), restarted];
  }

  it('gets a new ack wait when it starts', async () => {
    expect(await queueFor(8_000)).toEqual([[1, 2], [2]]);
  });

  it('costs no message if it has hardly waited', async () => {
    expect(await queueFor(100)).toEqual([[1, 2], []]);
  });

  it('does not start if the restart might reach the server too late', async () => {
    expect(await queueFor(9_500)).toEqual([[1], []]);
  });
});

it('briefly deferred events free their slots, and wait on the server once 16 windows are held', async () => {
  const harness = new JetStreamHarness({ ...group, maxInFlight: 2, maxDeliveries: 2 });
  const [freed, naks]: number[][] = [[], []];
  for (let sequence = 1; sequence <= 33; sequence += 1) {
    const features = { releaseCredit: () => freed.push(sequence), retryAfter: (ms: number) => naks.push(ms) > 0 };
    harness.pipeline.accept(Object.assign(makeMessage(sequence), features));
    await harness.lastRun().fail(new LaterFailure(1_000));
  }
  expect([freed.length, naks]).toEqual([32, [1_000]]);
  await harness.arrive(33, { redeliveryCount: 1 });
  await harness.lastRun().fail(new Error('no'));
  expect(harness.eventsOf('handlerError').at(-1)).toMatchObject({ deliveries: 1, next: 'redelivery' });
});

it.each([{ maxInFlight: 1 }, { queueGroup: false }])(
  'a briefly deferred event keeps its slot with %o',
  async (options) => {
    const harness = new JetStreamHarness({ ...group, maxInFlight: 2, ...options });
    const freed: number[] = [];
    await arriveAll(harness, 1, (sequence) => ({ releaseCredit: () => freed.push(sequence) }));
    await harness.lastRun().fail(new LaterFailure(1_000));
    await harness.clock.advance(1_000);
    expect([started(harness), freed]).toEqual([[1, 1], []]);
  },
);

it('a failure after the abort of a run does not count, and naks the event', async () => {
  const harness = new JetStreamHarness({ ...group, maxDeliveries: 1, deadLetter: { subject: 'dead' } });
  const naks: number[] = [];
  await arriveAll(harness, 1, () => ({ retryAfter: (ms: number) => naks.push(ms) > 0 }));
  const reason = new DrainTimeoutError(1, 1, 0);
  harness.pipeline.stop();
  harness.pipeline.abortRuns(reason);
  expect(harness.lastRun().delivery.signal.reason).toBe(reason);
  await harness.lastRun().fail(reason);
  expect([harness.deadLetters, naks, harness.pipeline.runningCount()]).toEqual([[], [0], 0]);
});

/** An instance with a long job, whose messages record what is sent for them. Each event's data is its sequence. */
function createInstance(options: object = {}, setup: object = {}) {
  const sent = { extended: [] as number[], released: [] as number[], announced: [] as ReleasedEvent[] };
  const server = { isReachable: true, hasIdleMember: false };
  const peers = {
    hasIdleMember: async () => server.hasIdleMember,
    announceRelease: (events: readonly ReleasedEvent[]) => void sent.announced.push(...events),
  };
  const job = { ...group, ackWaitMs: 9_000, timeoutMs: 600_000, concurrency: 1, ...options };
  const harness = new JetStreamHarness(job, undefined, { getPeers: () => peers, ...setup });
  const deliver = async (sequences: number[], redeliveryCount = 0) => {
    for (const sequence of sequences) {
      const extend = async () => server.isReachable && sent.extended.push(sequence) > 0;
      const release = () => sent.released.push(sequence) > 0;
      const message = makeMessage(sequence, { data: String(sequence), redeliveryCount });
      harness.pipeline.accept(Object.assign(message, { extend, release }));
    }
    await settled();
  };
  return Object.assign(harness, { sent, server, deliver });
}

describe('the waiting events of a long job', () => {
  it('are kept while no other instance is idle', async () => {
    const instance = createInstance();
    await instance.deliver([1, 2]);
    await finishAfter(instance, 60_000);
    expect([started(instance), instance.sent.released]).toEqual([[1, 2], []]);
  });

  it('are released in order after half an ack wait if another instance is idle, and the running one is kept', async () => {
    const instance = createInstance();
    instance.server.hasIdleMember = true;
    await instance.deliver([1, 2, 3]);
    await instance.clock.advance(3_000);
    expect(instance.sent.released).toEqual([]);
    await instance.clock.advance(3_000);
    instance.sent.extended.length = 0;
    await finishAfter(instance, 3_000);
    expect([instance.sent.released, instance.sent.extended, started(instance)]).toEqual([[2, 3], [1], [1]]);
  });

  it('are released with their lane, unless an event of that lane is running', async () => {
    const instance = createInstance({ lane: (id: number) => id % 2 });
    instance.server.hasIdleMember = true;
    await instance.deliver([1, 2, 3, 4]);
    await finishAfter(instance, 6_000);
    expect([instance.sent.released, started(instance)]).toEqual([
      [2, 4],
      [1, 3],
    ]);
  });

  it('lose no delivery, however often they are handed over', async () => {
    const instances = [createInstance(), createInstance(), createInstance()];
    for (const [index, instance] of instances.slice(0, 2).entries()) {
      instance.server.hasIdleMember = true;
      await instance.deliver([100 + index]);
      await instance.deliver([1], index);
      await instance.clock.advance(6_000);
      instances[index + 1]!.pipeline.releasedByPeer(instance.sent.announced);
    }
    const last = instances[2]!;
    await last.deliver([1], 2);
    await last.lastRun().fail(new Error('no'));
    expect(last.eventsOf('handlerError')).toMatchObject([{ deliveries: 1 }]);
  });

  it('are not confused with an older event of the same sequence', async () => {
    const instance = createInstance();
    instance.pipeline.releasedByPeer([{ sequence: 1, timestampNs: 1, renewals: 2 }]);
    await instance.deliver([1], 2);
    await instance.lastRun().fail(new Error('no'));
    expect(instance.eventsOf('handlerError')).toMatchObject([{ deliveries: 3 }]);
  });

  it.each([{ singleActive: true }, { queueGroup: false }])('are never released with %o', async (options) => {
    const instance = createInstance(options);
    instance.server.hasIdleMember = true;
    await instance.deliver([1, 2]);
    await finishAfter(instance, 60_000);
    expect(started(instance)).toEqual([1, 2]);
  });

  it('are kept during a throttle', async () => {
    const instance = createInstance();
    instance.server.hasIdleMember = true;
    await instance.deliver([1, 2]);
    await instance.lastRun().fail(new LaterFailure(60_000, true));
    await instance.clock.advance(30_000);
    expect(instance.sent.released).toEqual([]);
  });

  it('get no in-progress acks if retry records count the failures', async () => {
    const retryRecords = { load: () => undefined, remove: () => undefined };
    const instance = createInstance({}, { retryRecords });
    await instance.deliver([1, 2]);
    await instance.clock.advance(6_000);
    expect(instance.sent.extended).toEqual([1, 1]);
  });
});

describe('events that were fetched only to be sorted', () => {
  async function fetchSurplus(limit = {}) {
    const peer = { isWaiting: false };
    const options = { timeoutMs: false, ackWaitMs: 600_000, ...limit };
    const instance = createInstance(options, { hasWaitingMember: async () => peer.isWaiting });
    await instance.deliver([1, 2, 3]);
    instance.pipeline.shareSurplus();
    return { instance, peer };
  }

  it('are kept until another instance waits for work, and then released in order', async () => {
    const { instance, peer } = await fetchSurplus();
    await instance.clock.advance(10_000);
    expect(instance.sent.released).toEqual([]);
    peer.isWaiting = true;
    await instance.clock.advance(1_000);
    expect(instance.sent.released).toEqual([2, 3]);
  });

  it('are kept if the delivery count alone makes a dead letter', async () => {
    const { instance, peer } = await fetchSurplus({ maxDeliveries: 5, deadLetter: { subject: 'dead' } });
    peer.isWaiting = true;
    await instance.clock.advance(10_000);
    expect(instance.sent.released).toEqual([]);
  });

  it('lose no delivery if they return to the same instance', async () => {
    const { instance, peer } = await fetchSurplus();
    peer.isWaiting = true;
    await finishAfter(instance, 1_000);
    await instance.deliver([2], 1);
    await instance.lastRun().fail(new Error('no'));
    expect(instance.eventsOf('handlerError')).toMatchObject([{ sequence: 2, deliveries: 1 }]);
  });

  it('do not cause the release of a later backlog', async () => {
    const { instance, peer } = await fetchSurplus();
    for (let count = 0; count < 3; count += 1) await finishAfter(instance, 1_000);
    peer.isWaiting = true;
    await instance.deliver([4, 5]);
    await instance.clock.advance(10_000);
    expect(instance.sent.released).toEqual([]);
  });
});

it('an instance is idle while it is open, has a free slot and is not throttled', async () => {
  const instance = createInstance();
  const seen = [instance.pipeline.scheduler.isIdle()];
  await instance.deliver([1]);
  seen.push(instance.pipeline.scheduler.isIdle());
  await instance.lastRun().fail(new LaterFailure(60_000, true));
  seen.push(instance.pipeline.scheduler.isIdle());
  await instance.clock.advance(60_000);
  seen.push(instance.pipeline.scheduler.isIdle());
  instance.pipeline.pause();
  expect([...seen, instance.pipeline.scheduler.isIdle()]).toEqual([true, false, false, true, false]);
});

it.each([
  ['timeoutMs', {}, {}, [1]],
  ['backoffMs', { timeoutMs: false, backoffMs: [1_000] }, {}, [1]],
  ['singleActive', { timeoutMs: false, singleActive: true }, {}, [1]],
  ['perKey', { timeoutMs: false, perKey: { key: String } }, {}, [1]],
  ['extendAckWait', { timeoutMs: false }, { allowsLongRuns: true }, [1]],
  ['a schedule', { timeoutMs: false }, { isCronJob: true }, [1]],
  ['none of these', { timeoutMs: false }, {}, []],
])('the options decide whether a run gets in-progress acks: %s', async (_title, options, setup, extended) => {
  const instance = createInstance(options, setup);
  await instance.deliver([1]);
  await instance.clock.advance(3_000);
  expect(instance.sent.extended).toEqual(extended);
});

it('a running event is extended at once after a reconnect', async () => {
  const instance = createInstance();
  await instance.deliver([1]);
  instance.server.isReachable = false;
  await instance.clock.advance(8_000);
  instance.server.isReachable = true;
  instance.pipeline.reconnected();
  expect(instance.sent.extended).toEqual([1]);
});
