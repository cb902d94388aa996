import { describe, expect, it } from 'vitest';

import { LaterFailure, PipelineHarness } from '../../../support/pipeline-harness.js';

// When a non-durable subscription resumes on another server process, that server redelivers every event from the first.
describe('resuming on another server process', () => {
  it('delivers no duplicates to a handler whose events are acked on arrival', async () => {
    const harness = new PipelineHarness({ ackMode: 'onDelivery' });
    for (const sequence of [1, 2, 3]) await harness.arrive(sequence);
    expect(harness.pipeline.duplicates.resumeAt(true)).toBe('first');
    for (const sequence of [1, 2, 3, 4]) await harness.arrive(sequence);
    expect(harness.runs.map((run) => run.sequence)).toEqual([1, 2, 3, 4]);
    expect(harness.eventsOf('deliverySkipped')).toMatchObject(
      [1, 2, 3].map((sequence) => ({ sequence, reason: 'handled' })),
    );
  });

  it('returns in the next session to an event that ran throughout and then failed', async () => {
    const harness = new PipelineHarness();
    await harness.arrive(1);
    const running = harness.lastRun();
    expect(harness.pipeline.duplicates.resumeAt(true)).toBe('first');
    await harness.arrive(1, { redeliveryCount: 1 });
    await harness.arrive(2);
    await harness.lastRun().succeed();
    await running.fail(new Error('not now'));
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ sequence: 1 });
  });

  it('returns in the next session to an event that is waiting for a retry', async () => {
    const harness = new PipelineHarness({ ackWaitMs: 5_000 });
    await harness.arrive(1);
    await harness.lastRun().fail(new LaterFailure(60_000));
    harness.pipeline.duplicates.resumeAt(true);
    await harness.arrive(1, { redeliveryCount: 1 });
    await harness.arrive(2);
    await harness.lastRun().succeed();
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ sequence: 1 });
  });
});

describe('an event redelivered after resuming on another server process', () => {
  it('is acked without running if it is older than the events already seen', async () => {
    const harness = new PipelineHarness({ startAt: 'new' });
    await harness.arrive(8, { timestampNs: 8_000 });
    await harness.lastRun().succeed();
    harness.pipeline.duplicates.resumeAt(true);
    const older = await harness.arrive(3, { timestampNs: 3_000 });
    expect([harness.runs.length, older.acks]).toEqual([1, 1]);
  });

  it('is skipped permanently if its handler has acked and is still running', async () => {
    const harness = new PipelineHarness({ ackMode: 'manual', startAt: 'first' });
    await harness.arrive(1);
    harness.lastRun().delivery.ack();
    harness.pipeline.duplicates.resumeAt(true);
    await harness.arrive(1, { redeliveryCount: 1 });
    await harness.arrive(2);
    harness.lastRun().delivery.ack();
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ sequence: 3 });
  });
});

describe('a durable subscription', () => {
  it('starts each session at the configured position, since the server tracks progress', async () => {
    const harness = new PipelineHarness({ durableName: 'orders', startAt: 'first' });
    await harness.arrive(1);
    await harness.lastRun().succeed();
    expect(harness.pipeline.duplicates.resumeAt(false)).toBe('first');
    expect(harness.pipeline.duplicates.resumeAt(true)).toBe('first');
  });

  it('remembers handled events, and runs none twice', async () => {
    const harness = new PipelineHarness({ durableName: 'orders', ackMode: 'manual' });
    await harness.arrive(1);
    await harness.arrive(1, { redeliveryCount: 1 });
    harness.lastRun().delivery.ack();
    const running = await harness.arrive(1, { redeliveryCount: 2 });
    await harness.lastRun().succeed();
    const handled = await harness.arrive(1, { redeliveryCount: 3 });
    expect([harness.runs.length, running.acks, handled.acks]).toEqual([1, 1, 1]);
    await harness.arrive(2);
    expect(harness.runs).toHaveLength(2);
  });

  it('with onDelivery, delivers all events except duplicates', async () => {
    const harness = new PipelineHarness({ durableName: 'orders', ackMode: 'onDelivery' });
    for (const sequence of [1, 2, 1]) await harness.arrive(sequence);
    expect(harness.runs.map(({ sequence }) => sequence)).toEqual([1, 2]);
  });
});

describe('a subscription that has received nothing', () => {
  it('starts its next session at its original start time', async () => {
    const harness = new PipelineHarness({ startAt: 'new' });
    await harness.clock.advance(1_500);
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ agoMs: 1_500 });
  });
});

describe('resuming on the same server process', () => {
  it('starts at the first event that never arrived, and skips those already handled', async () => {
    const harness = new PipelineHarness({ startAt: 'first' });
    for (const sequence of [1, 3, 4]) {
      await harness.arrive(sequence);
      await harness.lastRun().succeed();
    }
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ sequence: 2 });
    const again = await Promise.all([2, 3, 4].map((sequence) => harness.arrive(sequence)));
    await harness.lastRun().succeed();
    expect(harness.runs.map((run) => run.sequence)).toEqual([1, 3, 4, 2]);
    expect(again.map((message) => message.acks)).toEqual([1, 1, 1]);
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ sequence: 5 });
  });

  it('starts at the very first event if that one never arrived', async () => {
    const harness = new PipelineHarness({ startAt: 'first' });
    await harness.arrive(2);
    await harness.lastRun().succeed();
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ sequence: 1 });
  });

  it('stops requesting an event that the channel has dropped, after several ack waits', async () => {
    const harness = new PipelineHarness({ startAt: 'first', ackWaitMs: 1_000 });
    for (const sequence of [501, 502]) {
      await harness.arrive(sequence);
      await harness.lastRun().succeed();
      await harness.clock.advance(10_000);
    }
    await harness.arrive(503);
    await harness.lastRun().succeed();
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ sequence: 504 });
  });

  it("cannot tell a lost event apart from another member's in a queue group", async () => {
    const harness = new PipelineHarness({ startAt: 'first', queueGroup: 'orders' });
    for (const sequence of [1, 3]) {
      await harness.arrive(sequence);
      await harness.lastRun().succeed();
    }
    expect(harness.pipeline.duplicates.resumeAt(false)).toEqual({ sequence: 4 });
  });
});

describe('a server that lost its state and whose clock is behind', () => {
  it('has its events handled, whatever their timestamps', async () => {
    const harness = new PipelineHarness({ startAt: 'first' });
    for (const sequence of [1, 2]) {
      await harness.arrive(sequence, { timestampNs: 5_000 + sequence });
      await harness.lastRun().succeed();
    }
    harness.pipeline.duplicates.resumeAt(true);
    for (const sequence of [1, 2, 3]) {
      await harness.arrive(sequence, { timestampNs: 1_000 + sequence });
      await harness.lastRun().succeed();
    }
    expect(harness.runs.map((run) => run.sequence)).toEqual([1, 2, 1, 2, 3]);
  });

  it('leaves no timer after a stop for an event whose sequence it has reused', async () => {
    const harness = new PipelineHarness({
      startAt: 'first',
      ackWaitMs: 60_000,
      retry: { attempts: 2, delayMs: 20_000 },
    });
    await harness.arrive(1, { timestampNs: 5_000 });
    await harness.lastRun().fail(new Error('later'));
    harness.pipeline.duplicates.resumeAt(true);
    await harness.arrive(1, { timestampNs: 6_000 });
    await harness.lastRun().succeed();
    harness.pipeline.stop();
    expect(harness.clock.pendingCount()).toBe(0);
  });
});
