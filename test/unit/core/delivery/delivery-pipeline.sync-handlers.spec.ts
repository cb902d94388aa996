import { describe, expect, it } from 'vitest';

import { settled } from '../../../support/fake-clock.js';
import { PipelineHarness, makeMessage } from '../../../support/pipeline-harness.js';

/** Enough events to overflow the stack if runs were nested. */
const many = 20_000;

/** The first event runs until the test ends it; the handlers of later events return synchronously. */
async function waitingBehindOne(
  harness: PipelineHarness,
  arrive: (sequence: number) => ReturnType<typeof makeMessage>,
) {
  const messages = Array.from({ length: many }, (_, index) => arrive(index + 1));
  for (const message of messages) harness.pipeline.accept(message);
  await settled();
  const sequences: number[] = [];
  harness.handleAtOnce = (_data, { message }) => sequences.push(message.sequence);
  await harness.lastRun().succeed();
  await harness.pipeline.whenIdle();
  while (harness.pipeline.waitingCount() > 0) await settled();
  return { sequences, acks: messages.reduce((sum, { acks }) => sum + acks, 0) };
}

const inOrder = Array.from({ length: many - 1 }, (_, index) => index + 2);

describe('a synchronous handler', () => {
  it('has its event acked before the next one starts, with a concurrency of 1', async () => {
    const harness = new PipelineHarness({ concurrency: 1 });
    const messages = [1, 2].map((sequence) => makeMessage(sequence));
    const acksAtStart: number[] = [];
    harness.handleAtOnce = () => acksAtStart.push(messages[0]!.acks);
    for (const message of messages) harness.pipeline.accept(message);
    await settled();
    expect([acksAtStart, harness.pipeline.runningCount()]).toEqual([[0, 1], 0]);
  });

  it('nears its ack wait because of the other events in the same socket read', async () => {
    const harness = new PipelineHarness({ ackWaitMs: 10_000 });
    harness.handleAtOnce = () => harness.clock.advanceSync(3_000);
    for (const sequence of [1, 2, 3]) harness.pipeline.accept(makeMessage(sequence));
    await settled();
    expect(harness.eventsOf('ackWaitNear')).toMatchObject([{ sequence: 1, tookMs: 9_000 }]);
    harness.pipeline.accept(makeMessage(4));
    await settled();
    expect(harness.eventsOf('ackWaitNear')).toHaveLength(1);
  });

  it('is retried when it throws', async () => {
    const harness = new PipelineHarness({ retry: { attempts: 2, delayMs: 100 } });
    let runs = 0;
    harness.handleAtOnce = () => {
      runs += 1;
      if (runs === 1) throw new Error('not yet');
    };
    const message = await harness.arrive(1);
    await harness.clock.advance(200);
    expect([runs, message.acks]).toEqual([2, 1]);
  });

  it('processes any number of events waiting for a slot, in order', async () => {
    const harness = new PipelineHarness({ concurrency: 1, ackWaitMs: 60_000 });
    const { sequences, acks } = await waitingBehindOne(harness, (sequence) => makeMessage(sequence));
    expect(sequences).toEqual(inOrder);
    expect(acks).toBe(many);
  });

  it('processes any number of events waiting in a lane, in order', async () => {
    const harness = new PipelineHarness({ lane: () => 'one', ackWaitMs: 60_000, maxInFlight: many });
    const { sequences, acks } = await waitingBehindOne(harness, (sequence) => makeMessage(sequence));
    expect(sequences).toEqual(inOrder);
    expect(acks).toBe(many);
  });

  it('leaves waiting events for redelivery when it stops the app', async () => {
    const harness = new PipelineHarness({ concurrency: 1 });
    harness.pipeline.accept(makeMessage(1));
    const waiting = [2, 3, 4].map((sequence) => makeMessage(sequence));
    for (const message of waiting) harness.pipeline.accept(message);
    harness.handleAtOnce = () => harness.pipeline.stop();
    await harness.lastRun().succeed();
    expect(waiting.map(({ acks }) => acks)).toEqual([1, 0, 0]);
    expect(harness.pipeline.waitingCount()).toBe(0);
  });
});
