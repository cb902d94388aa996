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

  it.each([
    [{ deadLetter: { subject: 'dead' } }, true, 'skip 1'],
    [{}, false, undefined],
  ])(
    'offers to dead-letter a failing event only with a dead-letter subject: %o',
    async (options, canDeadLetter, command) => {
      const deadLetterRequests = {
        find: () => undefined,
        formatCommand: (_service, { sequence }) => `skip ${sequence}`,
      };
      const harness = new PipelineHarness({ ackWaitMs: 1_000, ...options }, undefined, { deadLetterRequests } as never);
      for (let redeliveryCount = 0; redeliveryCount < 3; redeliveryCount += 1) {
        await harness.arrive(1, { redeliveryCount });
        await harness.lastRun().fail(new Error('no database'));
        await harness.clock.advance(1_000);
      }
      const { stalls } = harness.pipeline;
      expect(stalls.listFailingEvents(Infinity)).toMatchObject([{ sequence: 1, canDeadLetter }]);
      expect(stalls.findStalls(Infinity)).toMatchObject([{ kind: 'failing', command }]);
    },
  );

  it.each([
    ['deadLetter', {}],
    ['control', { deadLetter: { subject: 'dead' } }],
  ])('advises the missing option %s if a server without a control channel stalls', async (missing, options) => {
    const harness = new PipelineHarness({ ackWaitMs: 1_000, ...options });
    for (const redeliveryCount of [0, 1, 2]) {
      await harness.arrive(1, { redeliveryCount });
      await harness.lastRun().fail(new Error('no database'));
      await harness.clock.advance(1_000);
    }
    const remedy = expect.stringContaining(`set the option ${missing}`);
    expect(harness.pipeline.stalls.findStalls(Infinity)).toMatchObject([{ remedy, command: undefined }]);
  });
});

describe('in the ack mode manual, while other events are acked', () => {
  const ackWaitMs = 10_000;

  /** Runs event 1 without an ack in each ack wait, and acks another event. Returns the stalls after each run. */
  async function forgetAck(harness: PipelineHarness, runCount: number) {
    const stalls: string[][] = [];
    for (let redeliveryCount = 0; redeliveryCount < runCount; redeliveryCount += 1) {
      await harness.clock.advance(ackWaitMs);
      await harness.arrive(100 + redeliveryCount);
      harness.lastRun().delivery.ack();
      await harness.lastRun().succeed();
      await harness.arrive(1, { redeliveryCount });
      await harness.lastRun().succeed();
      stalls.push(harness.pipeline.stalls.findStalls(Infinity).map(({ kind, sequence }) => `${kind} ${sequence}`));
    }
    return stalls;
  }

  it('an event is a stall from its third return without an ack until it is acked, and counts as handled once', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual', ackWaitMs });
    expect(await forgetAck(harness, 3)).toEqual([[], [], ['unacked 1']]);
    expect(harness.pipeline.counts.handled).toBe(4);
    harness.lastRun().delivery.ack();
    expect(harness.pipeline.stalls.findStalls(Infinity)).toEqual([]);
  });

  it('a handler that acks each event after it has returned is no stall', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual', ackWaitMs });
    for (let sequence = 1; sequence <= 5; sequence += 1) {
      await harness.arrive(sequence);
      await harness.lastRun().succeed();
      await harness.clock.advance(ackWaitMs - 1);
      expect(harness.pipeline.stalls.findStalls(Infinity)).toEqual([]);
      harness.lastRun().delivery.ack();
    }
  });

  it('an event that fails after its returns without an ack is no longer unacked', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual', ackWaitMs });
    await forgetAck(harness, 3);
    await harness.arrive(1, { redeliveryCount: 3 });
    await harness.lastRun().fail(new Error('no'));
    expect(harness.lastRun().delivery.event).toMatchObject({ state: 'awaitingRedelivery', unackedSinceMs: undefined });
    expect(harness.pipeline.stalls.findStalls(Infinity)).toEqual([]);
  });
});
