import { describe, expect, it } from 'vitest';

import type { StanSubscriptionOptions } from '../../../../../lib/core/options/subscription.js';
import { decodeJson } from '../../../../../lib/core/payload/decoder.js';
import { FinalFailure, LaterFailure, makeMessage, PipelineHarness } from '../../../../support/pipeline-harness.js';
import type { ArrivalOptions } from '../../../../support/pipeline-harness.js';
import { latch } from '../../../../support/wait.js';

const ackWaitMs = 5_000;
const lane = (event: { readonly id?: string }) => event.id;

/** A pipeline that uses the payload's id as the lane key. */
class Lanes extends PipelineHarness {
  readonly timedOut: number[] = [];

  constructor(options: StanSubscriptionOptions = {}) {
    super({ ackWaitMs, lane, ...options }, undefined, {
      onLaneTimeout: ({ sequence }) => this.timedOut.push(sequence),
    });
  }

  send(sequence: number, id: string, options: ArrivalOptions = {}) {
    return this.arrive(sequence, { data: JSON.stringify({ id }), ...options });
  }

  again(sequence: number, id: string) {
    return this.send(sequence, id, { redeliveryCount: 1 });
  }

  started(): number[] {
    return this.runs.map(({ sequence }) => sequence);
  }

  run(sequence: number) {
    const run = this.runs.findLast((each) => each.sequence === sequence);
    if (run === undefined) throw new Error(`event ${String(sequence)} has not run`);
    return run;
  }

  /** The remaining lanes and timers. */
  left() {
    const { pipeline, clock } = this;
    return { lanes: pipeline.laneCount(), waiting: pipeline.waitingCount(), timers: clock.pendingCount() };
  }
}

const nothing = { lanes: 0, waiting: 0, timers: 0 };

describe('a lane', () => {
  it('runs events with the same key one at a time, in order, and other keys concurrently', async () => {
    const harness = new Lanes();
    for (const [sequence, id] of [...'aabab'].entries()) await harness.send(sequence + 1, id);
    expect(harness.started()).toEqual([1, 3]);
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([1, 3, 2]);
    await harness.run(3).succeed();
    await harness.run(2).succeed();
    expect(harness.started()).toEqual([1, 3, 2, 5, 4]);
    await harness.run(5).succeed();
    await harness.run(4).succeed();
    expect(harness.left()).toEqual(nothing);
  });

  it('holds no concurrency slot for events that are waiting', async () => {
    const harness = new Lanes({ concurrency: 2 });
    for (const [sequence, id] of [...'aaaab'].entries()) await harness.send(sequence + 1, id);
    expect(harness.started()).toEqual([1, 5]);
    expect(harness.pipeline.runningCount()).toBe(2);
    expect(harness.pipeline.waitingCount()).toBe(3);
  });

  it('shares concurrency with other lanes', async () => {
    const harness = new Lanes({ concurrency: 1 });
    for (const [sequence, id] of [...'abc'].entries()) await harness.send(sequence + 1, id);
    expect(harness.started()).toEqual([1]);
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([1, 2]);
  });

  it('is not used for an event whose key is undefined', async () => {
    const harness = new Lanes();
    for (const sequence of [1, 2]) await harness.arrive(sequence, { data: '{}' });
    expect(harness.started()).toEqual([1, 2]);
    expect(harness.pipeline.laneCount()).toBe(0);
  });

  it('advances after a manual ack only once the handler has returned', async () => {
    const harness = new Lanes({ ackMode: 'manual' });
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    harness.run(1).delivery.ack();
    expect(harness.started()).toEqual([1]);
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([1, 2]);
  });

  it('advances on an ack that comes after the handler has returned', async () => {
    const harness = new Lanes({ ackMode: 'manual' });
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([1]);
    harness.run(1).delivery.ack();
    expect(harness.started()).toEqual([1, 2]);
    await harness.run(2).succeed();
    harness.run(2).delivery.ack();
    expect(harness.left()).toEqual(nothing);
  });

  it('orders events that are acked on arrival, and handles all of them before a stop', async () => {
    const harness = new Lanes({ ackMode: 'onDelivery' });
    for (const sequence of [1, 2, 3]) await harness.send(sequence, 'a');
    harness.pipeline.stop();
    let isIdle = false;
    void harness.pipeline.whenIdle().then(() => (isIdle = true));
    await harness.run(1).succeed();
    await harness.run(2).fail(new Error('lost'));
    expect(isIdle).toBe(false);
    await harness.run(3).succeed();
    expect(harness.started()).toEqual([1, 2, 3]);
    expect(isIdle).toBe(true);
    expect(harness.left()).toEqual(nothing);
  });
});

describe('a failing event', () => {
  it('keeps its lane during in-process retries', async () => {
    const harness = new Lanes({ retry: { attempts: 2, delayMs: 100, jitter: 0 } });
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    await harness.send(3, 'b');
    await harness.run(1).fail(new Error('once'));
    expect(harness.started()).toEqual([1, 3]);
    await harness.clock.advance(100);
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([1, 3, 1, 2]);
  });

  it('keeps its lane until its redelivery is handled, while the events behind it are renewed', async () => {
    const harness = new Lanes();
    for (const sequence of [1, 2, 3]) await harness.send(sequence, 'a');
    await harness.run(1).fail(new Error('once'));
    for (let round = 0; round < 3; round += 1) {
      await harness.clock.advance(ackWaitMs);
      for (const sequence of [1, 2, 3]) await harness.again(sequence, 'a');
      expect(harness.started().at(-1)).toBe(1);
      if (round < 2) await harness.run(1).fail(new Error('again'));
    }
    await harness.run(1).succeed();
    await harness.run(2).succeed();
    await harness.run(3).succeed();
    expect(harness.started()).toEqual([1, 1, 1, 1, 2, 3]);
    expect(harness.eventsOf('deliverySkipped').filter(({ reason }) => reason === 'expired')).toEqual([]);
    expect(harness.left()).toEqual(nothing);
  });

  it('keeps its lane for as long as RetryLaterException asks for', async () => {
    const harness = new Lanes();
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    await harness.run(1).fail(new LaterFailure(6 * ackWaitMs));
    for (let round = 1; round < 6; round += 1) {
      await harness.clock.advance(ackWaitMs);
      for (const sequence of [1, 2]) await harness.again(sequence, 'a');
    }
    expect(harness.started()).toEqual([1]);
    await harness.clock.advance(ackWaitMs);
    for (const sequence of [1, 2]) await harness.again(sequence, 'a');
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([1, 1, 2]);
  });

  it('is not charged for deliveries during which it waited in its lane', async () => {
    const harness = new Lanes({ maxDeliveries: 2, deadLetter: { subject: 'dead' } });
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    for (let round = 1; round <= 3; round += 1) {
      await harness.clock.advance(ackWaitMs);
      for (const sequence of [1, 2]) await harness.send(sequence, 'a', { redeliveryCount: round });
    }
    await harness.run(1).succeed();
    await harness.run(2).fail(new Error('for the first time'));
    expect(harness.eventsOf('handlerError')).toMatchObject([{ deliveries: 1, next: 'redelivery' }]);
    await harness.clock.advance(ackWaitMs);
    await harness.send(2, 'a', { redeliveryCount: 4 });
    await harness.run(2).fail(new Error('for the second time'));
    expect(harness.eventsOf('handlerError')).toMatchObject([{}, { deliveries: 2, next: 'deadLetter' }]);
  });

  it('leaves its lane when it is dead-lettered', async () => {
    const harness = new Lanes({ deadLetter: { subject: 'dead' } });
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    await harness.run(1).fail(new FinalFailure());
    expect(harness.started()).toEqual([1, 2]);
  });

  it('leaves its lane when it is abandoned, but keeps it while dead-lettering fails', async () => {
    const given = new Lanes();
    for (const sequence of [1, 2]) await given.send(sequence, 'a');
    await given.run(1).fail(new FinalFailure());
    expect(given.started()).toEqual([1, 2]);

    const kept = new Lanes({ deadLetter: { subject: 'dead' } });
    kept.deadLetterFailure = new Error('the server is down');
    for (const sequence of [1, 2]) await kept.send(sequence, 'a');
    await kept.run(1).fail(new FinalFailure());
    expect(kept.started()).toEqual([1]);
  });

  it.each([
    ['once if events wait behind it', 'a', { queueGroup: 'orders' }, 1],
    ['never if it is alone in its lane', 'b', { queueGroup: 'orders' }, 0],
    ['never outside of a queue group', 'a', {}, 0],
  ])('is pulled beyond the window before its lane gives up: %s', async (_, nextId, options, expected) => {
    const harness = new Lanes(options);
    let pulls = 0;
    const pullRedelivery = () => void (pulls += 1);
    harness.pipeline.accept(Object.assign(makeMessage(1, { data: '{"id":"a"}' }), { pullRedelivery }));
    await harness.send(2, nextId);
    await harness.run(1).fail(new Error('once'));
    await harness.clock.advance(ackWaitMs);
    expect(pulls).toBe(0);
    await harness.clock.advance(ackWaitMs - 1);
    expect(pulls).toBe(expected);
    await harness.again(2, nextId);
    await harness.clock.advance(1);
    expect([pulls, harness.started()]).toEqual([expected, [1, 2]]);
  });

  it('releases its lane after two ack waits without a redelivery, and reports that', async () => {
    const harness = new Lanes();
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    await harness.run(1).fail(new Error('once'));
    await harness.clock.advance(ackWaitMs);
    await harness.again(2, 'a');
    await harness.clock.advance(ackWaitMs - 1);
    expect(harness.started()).toEqual([1]);
    expect(harness.timedOut).toEqual([]);
    await harness.clock.advance(1);
    expect(harness.timedOut).toEqual([1]);
    // Its own ack wait has expired by now, so it starts on redelivery.
    await harness.again(2, 'a');
    expect(harness.started()).toEqual([1, 2]);
    await harness.run(2).succeed();
    expect(harness.left()).toEqual(nothing);
  });
});

describe('an event that was left for redelivery', () => {
  it('is held until it is due if it is redelivered early, with or without a lane', async () => {
    for (const id of ['a', undefined]) {
      const harness = new Lanes();
      const data = JSON.stringify({ id });
      await harness.arrive(1, { data });
      await harness.run(1).fail(new LaterFailure(8_000));
      await harness.clock.advance(ackWaitMs);
      await harness.arrive(1, { data, redeliveryCount: 1 });
      await harness.clock.advance(2_999);
      expect(harness.started()).toEqual([1]);
      await harness.clock.advance(1);
      expect(harness.started()).toEqual([1, 1]);
      await harness.run(1).succeed();
      expect(harness.left()).toEqual(nothing);
    }
  });

  it('waits for its redelivery even after an earlier event in its lane has finished', async () => {
    const harness = new Lanes();
    await harness.send(5, 'a');
    await harness.run(5).fail(new Error('once'));
    await harness.send(3, 'a');
    await harness.run(3).succeed();
    expect(harness.started()).toEqual([5, 3]);
    await harness.again(5, 'a');
    expect(harness.started()).toEqual([5, 3, 5]);
    await harness.run(5).succeed();
    expect(harness.left()).toEqual(nothing);
  });

  it('starts like a new event if it is redelivered after its lane was released', async () => {
    const harness = new Lanes();
    await harness.send(1, 'a');
    await harness.run(1).fail(new Error('once'));
    await harness.clock.advance(2 * ackWaitMs);
    expect(harness.left()).toEqual(nothing);
    await harness.again(1, 'a');
    expect(harness.started()).toEqual([1, 1]);
    await harness.run(1).succeed();
    expect(harness.left()).toEqual(nothing);
  });
});

describe('an event that reaches the head of its lane after its ack wait', () => {
  it('starts only when it is redelivered', async () => {
    const harness = new Lanes();
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    await harness.clock.advance(ackWaitMs);
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([1]);
    await harness.again(2, 'a');
    expect(harness.started()).toEqual([1, 2]);
    await harness.run(2).succeed();
    expect(harness.left()).toEqual(nothing);
  });

  it('is dropped after another ack wait, since another member has received it', async () => {
    const harness = new Lanes();
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    await harness.clock.advance(ackWaitMs);
    await harness.run(1).succeed();
    await harness.clock.advance(ackWaitMs / 2);
    await harness.send(3, 'a');
    await harness.clock.advance(ackWaitMs / 2 - 1);
    expect(harness.eventsOf('deliverySkipped')).toEqual([]);
    await harness.clock.advance(1);
    expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ reason: 'expired', sequence: 2 }]);
    await harness.again(3, 'a');
    expect(harness.started()).toEqual([1, 3]);
  });

  it('is dropped at once with all others that expired long ago', async () => {
    const lanes = new Lanes();
    for (const sequence of [1, 2, 3, 4]) await lanes.send(sequence, 'a');
    await lanes.clock.advance(ackWaitMs * 2);
    await lanes.send(5, 'a');
    await lanes.run(1).succeed();
    await lanes.clock.advance(1);
    expect(lanes.started()).toEqual([1, 5]);
  });

  it.each([
    ['after half a second if a later event has been redelivered', ackWaitMs, [1, 3]],
    ['only after an ack wait if nothing arrives, as without a connection', ackWaitMs - 1_000, [1]],
  ])('is dropped in a queue group %s', async (_title, arrivalMs, expected) => {
    const lanes = new Lanes({ queueGroup: 'orders' });
    for (const sequence of [1, 2]) await lanes.send(sequence, 'a');
    await lanes.clock.advance(arrivalMs);
    await lanes.again(3, 'a');
    await lanes.clock.advance(ackWaitMs - arrivalMs);
    await lanes.run(1).succeed();
    await lanes.clock.advance(500);
    expect(lanes.started()).toEqual(expected);
  });

  it('yields to an earlier event that arrives meanwhile', async () => {
    const harness = new Lanes();
    for (const sequence of [2, 3]) await harness.send(sequence, 'a');
    await harness.clock.advance(ackWaitMs);
    await harness.run(2).succeed();
    await harness.again(1, 'a');
    expect(harness.started()).toEqual([2, 1]);
    await harness.clock.advance(ackWaitMs);
    await harness.again(3, 'a');
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([2, 1, 3]);
    expect(harness.eventsOf('deliverySkipped').filter(({ reason }) => reason === 'expired')).toEqual([]);
  });
});

describe('the order of a lane', () => {
  it('is the order in which the server stored the events, even after it lost its store', async () => {
    const harness = new Lanes();
    await harness.send(7, 'a', { timestampNs: 1_000 });
    await harness.send(9, 'a', { timestampNs: 3_000 });
    await harness.send(8, 'a', { timestampNs: 2_000 });
    await harness.send(1, 'a', { timestampNs: 9_000 });
    for (const sequence of [7, 8, 9, 1]) await harness.run(sequence).succeed();
    expect(harness.started()).toEqual([7, 8, 9, 1]);
  });

  it('follows the sequence for events with the same timestamp', async () => {
    const harness = new Lanes();
    for (const sequence of [1, 4, 2, 3]) await harness.send(sequence, 'a', { timestampNs: 1_000 });
    for (const sequence of [1, 2, 3, 4]) await harness.run(sequence).succeed();
    expect(harness.started()).toEqual([1, 2, 3, 4]);
  });

  it('makes an earlier event that arrives late wait for the running one', async () => {
    const harness = new Lanes();
    await harness.send(5, 'a');
    for (const sequence of [3, 6, 4]) await harness.send(sequence, 'a');
    expect(harness.started()).toEqual([5]);
    for (const sequence of [5, 3, 4, 6]) await harness.run(sequence).succeed();
    expect(harness.started()).toEqual([5, 3, 4, 6]);
    expect(harness.left()).toEqual(nothing);
  });

  it('puts an earlier event that arrives late ahead of one that waits for a slot', async () => {
    const harness = new Lanes({ concurrency: 1 });
    await harness.send(1, 'b');
    for (const sequence of [5, 6, 3]) await harness.send(sequence, 'a');
    for (const sequence of [1, 3, 5, 6]) await harness.run(sequence).succeed();
    expect(harness.started()).toEqual([1, 3, 5, 6]);
    expect(harness.left()).toEqual(nothing);
  });

  it('is kept for an earlier event that arrived while a later one, since abandoned, awaited redelivery', async () => {
    const harness = new Lanes();
    await harness.send(5, 'a');
    await harness.run(5).fail(new Error('once'));
    await harness.clock.advance(2 * ackWaitMs - 1);
    await harness.send(3, 'a');
    await harness.send(6, 'a');
    await harness.clock.advance(1);
    expect(harness.started()).toEqual([5, 3]);
    await harness.run(3).succeed();
    await harness.run(6).succeed();
    expect(harness.started()).toEqual([5, 3, 6]);
    expect(harness.left()).toEqual(nothing);
  });

  it('is kept when the deserializer takes longer for one event than for the next', async () => {
    const harness = new Lanes();
    const isFirstRead = latch();
    harness.decode = async (bytes) => {
      if (harness.started().length === 0 && bytes.toString().includes('first')) await isFirstRead.promise;
      return decodeJson(bytes);
    };
    await harness.arrive(1, { data: '{"id":"a","first":true}' });
    await harness.send(2, 'a');
    expect(harness.started()).toEqual([]);
    expect(harness.pipeline.waitingCount()).toBe(2);
    isFirstRead.open();
    await harness.clock.advance(0);
    expect(harness.started()).toEqual([1]);
    await harness.run(1).succeed();
    await harness.run(2).succeed();
    expect(harness.left()).toEqual(nothing);
  });

  it('is blocked by a hanging deserializer for at most one ack wait', async () => {
    const harness = new Lanes();
    const read = latch();
    harness.decode = (bytes) => (bytes.toString().includes('slow') ? read.promise : decodeJson(bytes));
    await harness.send(1, 'slow');
    await harness.clock.advance(ackWaitMs / 2);
    await harness.send(2, 'a');
    expect(harness.started()).toEqual([]);
    await harness.clock.advance(ackWaitMs / 2);
    expect(harness.started()).toEqual([2]);
  });
});

describe('with a slow deserializer, the pipeline', () => {
  /** Events whose deserialization finishes when the test resolves it. */
  function slowly(options: StanSubscriptionOptions = {}) {
    const harness = new Lanes(options);
    const reads = new Map<string, () => void>();
    harness.decode = async (bytes) => {
      const { id, name } = decodeJson(bytes) as { id?: string; name: string };
      const read = latch();
      reads.set(name, () => read.open());
      await read.promise;
      return { id, name };
    };
    const send = (sequence: number, name: string, id?: string) =>
      harness.arrive(sequence, { data: JSON.stringify({ id, name }) });
    const finish = async (name: string) => {
      reads.get(name)?.();
      await harness.clock.advance(0);
    };
    return { harness, send, finish };
  }

  it('always runs events in arrival order, whichever is decoded first', async () => {
    const { harness, send, finish } = slowly();
    await send(1, 'one', 'a');
    await send(2, 'two', 'b');
    await finish('one');
    expect(harness.started()).toEqual([1]);
    await send(3, 'three', 'c');
    await finish('three');
    expect(harness.started()).toEqual([1]);
    await finish('two');
    expect(harness.started()).toEqual([1, 2, 3]);
    await send(4, 'four', 'd');
    await finish('four');
    expect(harness.started()).toEqual([1, 2, 3, 4]);
    for (const sequence of [1, 2, 3, 4]) await harness.run(sequence).succeed();
    expect(harness.left()).toEqual(nothing);
  });

  it('handles an event as soon as it is decoded if it was redelivered meanwhile', async () => {
    const { harness, send, finish } = slowly();
    await send(1, 'slow', 'a');
    await harness.clock.advance(ackWaitMs);
    await send(1, 'slow', 'a');
    await finish('slow');
    expect(harness.started()).toEqual([1]);
    await harness.run(1).succeed();
    expect(harness.left()).toEqual(nothing);
  });

  it('leaves an event for redelivery if decoding outlasts the ack wait, with or without a lane', async () => {
    for (const id of ['a', undefined]) {
      const { harness, send, finish } = slowly();
      await send(1, 'slow', id);
      await harness.clock.advance(ackWaitMs);
      await finish('slow');
      await harness.clock.advance(ackWaitMs);
      expect(harness.started()).toEqual([]);
      expect(harness.eventsOf('deliverySkipped')).toMatchObject([{ reason: 'expired', sequence: 1 }]);
      expect(harness.left()).toEqual(nothing);
    }
  });

  it('starts nothing and leaves no timer after a stop, whether decoding finishes in time or not', async () => {
    for (const waitMs of [0, ackWaitMs]) {
      const { harness, send, finish } = slowly();
      await send(1, 'slow', 'a');
      await harness.clock.advance(waitMs);
      harness.pipeline.stop();
      expect(harness.left()).toEqual(nothing);
      await finish('slow');
      expect(harness.started()).toEqual([]);
      expect(harness.left()).toEqual(nothing);
    }
  });

  it('delays a stop for events that were acked on arrival', async () => {
    const { harness, send, finish } = slowly({ ackMode: 'onDelivery' });
    await send(1, 'slow', 'a');
    harness.pipeline.stop();
    let isIdle = false;
    void harness.pipeline.whenIdle().then(() => (isIdle = true));
    await harness.clock.advance(0);
    expect(isIdle).toBe(false);
    await finish('slow');
    await harness.run(1).succeed();
    expect(isIdle).toBe(true);
  });
});

describe('the lane key', () => {
  it.each([
    [
      'an exception',
      () => {
        throw new Error('no id');
      },
      'a throw of no id',
    ],
    ['an empty string', () => '', '""'],
    ['a fraction', () => 7.5, '7.5'],
    ['an integer that may have been rounded', () => 2 ** 53, '9007199254740992'],
    ['a promise', () => Promise.reject(new Error('never awaited')) as never, 'a promise'],
    ['more than 200 characters', () => 'x'.repeat(201), ''],
    ['a NUL character', () => 'a\0b', ''],
    ['half of a surrogate pair', () => '\ud800', ''],
  ])('fails the event without running the handler if it is %s', async (_what, unusable, received) => {
    const harness = new Lanes({ lane: unusable });
    await harness.send(1, 'a');
    expect(harness.runs).toEqual([]);
    const [failure] = harness.eventsOf('handlerError');
    expect(failure?.error).toMatchObject({ code: 'STAN_UNUSABLE_KEY', option: 'lane', sequence: 1 });
    expect((failure?.error as Error).message).toContain(received);
    expect((failure?.error as Error).message).toContain('without NUL, or null or undefined for no lane');
    expect(harness.left()).toEqual(nothing);
  });

  it('is the same for 7, 7n and "7", and null is none', async () => {
    const keys = [7, 7n, '7', null, null];
    const harness = new Lanes({ lane: () => keys.shift() });
    for (const sequence of [1, 2, 3, 4, 5]) await harness.send(sequence, 'a');
    expect(harness.started()).toEqual([1, 4, 5]);
  });

  it('may have 200 characters', async () => {
    const harness = new Lanes({ lane: () => 'x'.repeat(200) });
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    expect(harness.started()).toEqual([1]);
    expect(harness.pipeline.laneCount()).toBe(1);
  });

  it('is reported with the thrown error if the key function throws', async () => {
    const cause = new Error('no id');
    const harness = new Lanes({
      lane: () => {
        throw cause;
      },
    });
    await harness.send(1, 'a');
    expect(harness.eventsOf('handlerError')).toMatchObject([{ error: { code: 'STAN_UNUSABLE_KEY', cause } }]);
  });

  it('is not computed for undecodable events, which follow onUndecodable', async () => {
    const harness = new Lanes({ onUndecodable: 'ack' });
    const message = await harness.arrive(1, { data: 'no JSON' });
    expect(harness.eventsOf('undecodable')).toHaveLength(1);
    expect(message.acks).toBe(1);
    expect(harness.left()).toEqual(nothing);
  });

  it('is computed once per event, and each run gets its own copy of the data', async () => {
    let calls = 0;
    const harness = new Lanes({
      lane: ({ id }: { id: string }) => ((calls += 1), id),
      retry: { attempts: 2, delayMs: 1, jitter: 0 },
    });
    await harness.send(1, 'a');
    const first = harness.run(1).data as { id: string };
    first.id = 'changed by the handler';
    await harness.run(1).fail(new Error('once'));
    await harness.clock.advance(1);
    expect(harness.run(1).data).toEqual({ id: 'a' });
    await harness.run(1).fail(new Error('for the last time here'));
    await harness.clock.advance(ackWaitMs);
    await harness.again(1, 'a');
    expect(harness.started()).toEqual([1, 1, 1]);
    expect(calls).toBe(1);
  });
});

describe('stopping', () => {
  it('clears the lanes, and starts none of their waiting events', async () => {
    const harness = new Lanes();
    for (const sequence of [1, 2]) await harness.send(sequence, 'a');
    await harness.send(3, 'b');
    await harness.run(3).fail(new Error('left for redelivery'));
    harness.pipeline.stop();
    expect(harness.left()).toEqual(nothing);
    await harness.run(1).succeed();
    expect(harness.started()).toEqual([1, 3]);
    await harness.pipeline.whenIdle();
  });
});
