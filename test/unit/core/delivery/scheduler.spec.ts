import { describe, expect, it } from 'vitest';

import { DeliveryQueue } from '../../../../lib/core/delivery/scheduler.js';
import { Delivery } from '../../../../lib/core/delivery/delivery.js';
import { settled } from '../../../support/fake-clock.js';
import { makeMessage, PipelineHarness } from '../../../support/pipeline-harness.js';

const createDelivery = (sequence: number): Delivery => new Delivery(makeMessage(sequence), 0, () => undefined);

function createQueue(...sequences: number[]): DeliveryQueue {
  const queue = new DeliveryQueue();
  for (const sequence of sequences) queue.push(createDelivery(sequence));
  return queue;
}

function takeAll(queue: DeliveryQueue): number[] {
  const taken: number[] = [];
  for (let next = queue.take(); next !== undefined; next = queue.take()) taken.push(next.message.sequence);
  return taken;
}

describe('the queue of deliveries waiting for a slot', () => {
  it('is first in, first out, also with interleaved adds and removals', () => {
    const queue = createQueue(1, 2, 3);
    expect(queue.take()?.message.sequence).toBe(1);
    queue.push(createDelivery(4));
    expect(takeAll(queue)).toEqual([2, 3, 4]);
    queue.push(createDelivery(5));
    queue.push(createDelivery(6));
    expect(takeAll(queue)).toEqual([5, 6]);
  });

  it('reports its size', () => {
    const queue = createQueue();
    const counts = () => [queue.count(), queue.isEmpty()];
    expect(counts()).toEqual([0, true]);
    expect(queue.take()).toBeUndefined();
    expect(counts()).toEqual([0, true]);
    queue.push(createDelivery(1));
    queue.push(createDelivery(2));
    expect(counts()).toEqual([2, false]);
    queue.take();
    expect(counts()).toEqual([1, false]);
    queue.take();
    expect(counts()).toEqual([0, true]);
  });

  it('is emptied by clear, and can be reused', () => {
    const queue = createQueue(1, 2, 3);
    queue.clear();
    expect(queue.count()).toBe(0);
    queue.push(createDelivery(4));
    expect(takeAll(queue)).toEqual([4]);
  });

  it('accepts a delivery again after it was taken or cleared', () => {
    const [one, two] = [createDelivery(1), createDelivery(2)];
    const queue = new DeliveryQueue();
    queue.push(one);
    queue.push(two);
    expect(queue.take()).toBe(one);
    queue.push(one);
    expect(takeAll(queue)).toEqual([2, 1]);
    queue.push(one);
    queue.push(two);
    queue.clear();
    queue.push(one);
    expect(takeAll(queue)).toEqual([1]);
  });
});

describe('many events in one socket read', () => {
  function acceptAtOnce(options) {
    const harness = new PipelineHarness({ maxInFlight: 200, ...options });
    const messages = Array.from({ length: 200 }, (_, index) => makeMessage(index + 1));
    for (const message of messages) harness.pipeline.accept(message);
    return { harness, messages };
  }

  async function countRunsPerTurn(harness: PipelineHarness) {
    const counts = [harness.runs.length];
    while (counts.length < 5) counts.push(await settled().then(() => harness.runs.length));
    return counts;
  }

  it('start in order, 64 per turn of the event loop, even if no handler finishes', async () => {
    const { harness, messages } = acceptAtOnce({});
    expect(await countRunsPerTurn(harness)).toEqual([64, 128, 192, 200, 200]);
    expect(harness.runs.map(({ sequence }) => sequence)).toEqual(messages.map(({ sequence }) => sequence));
  });

  it('stay within concurrency', async () => {
    expect(await countRunsPerTurn(acceptAtOnce({ concurrency: 100 }).harness)).toEqual([64, 100, 100, 100, 100]);
  });

  it('start in bursts again after the previous ones have finished', async () => {
    const { harness } = acceptAtOnce({});
    await countRunsPerTurn(harness);
    await Promise.all(harness.runs.splice(0).map((run) => run.succeed()));
    for (let sequence = 201; sequence <= 400; sequence += 1) harness.pipeline.accept(makeMessage(sequence));
    expect(await countRunsPerTurn(harness)).toEqual([64, 128, 192, 200, 200]);
  });

  it('are left unacked for redelivery if the pipeline stops first', async () => {
    const { harness, messages } = acceptAtOnce({});
    harness.pipeline.stop();
    expect(await countRunsPerTurn(harness)).toEqual([64, 64, 64, 64, 64]);
    expect(messages.filter(({ acks }) => acks > 0)).toEqual([]);
  });

  it('all run despite a stop if they were acked on arrival', async () => {
    const { harness } = acceptAtOnce({ ackMode: 'onDelivery' });
    harness.pipeline.stop();
    expect((await countRunsPerTurn(harness)).at(-1)).toBe(200);
  });
});
