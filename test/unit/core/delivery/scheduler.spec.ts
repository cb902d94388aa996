import { describe, expect, it } from 'vitest';

import { settled } from '../../../support/fake-clock.js';
import { makeMessage, PipelineHarness } from '../../../support/pipeline-harness.js';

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

  it.each([
    [{}, true],
    [{ concurrency: 64 }, false],
    [{ ackMode: 'onArrival' }, false],
    [{ ackMode: 'onDelivery', durableName: 'orders' }, false],
  ])('with %o, let the acks of several waves share a write until all have started: %s', async (options, mayShare) => {
    const { harness } = acceptAtOnce(options);
    expect(harness.pipeline.scheduler.isRunningWaves()).toBe(mayShare);
    await countRunsPerTurn(harness);
    expect(harness.pipeline.scheduler.isRunningWaves()).toBe(false);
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
