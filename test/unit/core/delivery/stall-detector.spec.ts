import { describe, expect, it } from 'vitest';

import { PipelineHarness } from '../../../support/pipeline-harness.js';

describe('StallDetector', () => {
  it('reports a deserializer that hangs before the lane of its event is known', async () => {
    const harness = new PipelineHarness({ ackWaitMs: 1_000, lane: () => 'same' });
    harness.decode = () => new Promise(() => undefined);
    await harness.arrive(1);
    await harness.clock.advance(3_000);
    expect(harness.pipeline.stalls.findStalls(Infinity)).toMatchObject([
      { cause: 'event 1 is waiting for its deserializer or contract', forMs: 3_000 },
    ]);
  });

  it('lists hanging and failing events for the commands, with how long they have lasted', async () => {
    const harness = new PipelineHarness({ ackWaitMs: 1_000 });
    await harness.arrive(1);
    await harness.clock.advance(2_500);
    await harness.arrive(2);
    await harness.lastRun().fail(new Error('no database'));
    await harness.clock.advance(500);
    expect(harness.pipeline.stalls.listFailingEvents(Infinity)).toMatchObject([
      { sequence: 1, state: 'hanging', forMs: 3_000, isStalled: true, handler: 'Tickets.created' },
      { sequence: 2, state: 'failing', forMs: 500, isStalled: false, error: 'Error: no database' },
    ]);
  });
});
