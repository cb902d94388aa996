import { describe, expect, it } from 'vitest';
import type { Origin } from '../../../../lib/core/delivery/delivery.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { settled } from '../../../support/fake-clock.js';
import { PipelineHarness, makeMessage } from '../../../support/pipeline-harness.js';

/** Takes an event that the server has not delivered, and notes what its origin is told. */
async function take(harness: PipelineHarness, sequence: number, kind: 'parked' | 'replayed', ackWaitLeftMs = Infinity) {
  const told: string[] = [];
  const origin: Origin = {
    ackWaitLeftMs: () => ackWaitLeftMs - harness.clock.nowMs(),
    left: (isSettled) => void told.push(isSettled ? 'settled' : 'left'),
    ...(kind === 'parked' && {
      postpone: async (_error, deliveries, laterMs) => void told.push(`postponed ${deliveries} ${laterMs}`),
      remove: async () => void told.push('removed'),
    }),
  };
  harness.pipeline.take(makeMessage(sequence), origin);
  await settled();
  return told;
}

const dead: StanSubscriptionOptions = { deadLetter: { subject: 'dead' } };

describe('an event that the server has not delivered', () => {
  it('stays during a pause, and runs after it', async () => {
    const harness = new PipelineHarness();
    harness.pipeline.pause();
    const told = await take(harness, 1, 'parked');
    expect([harness.runs.length, harness.pipeline.waitingCount(), told]).toEqual([0, 1, []]);
    harness.pipeline.resume();
    await settled();
    await harness.lastRun().succeed();
    expect([harness.pipeline.waitingCount(), told]).toEqual([0, ['settled']]);
  });

  it('waits through a pause that begins behind it, in a lane too', async () => {
    for (const lane of [undefined, () => 'one']) {
      const harness = new PipelineHarness({ concurrency: 1, ...(lane && { lane }) });
      const told = [await take(harness, 1, 'parked'), await take(harness, 2, 'parked')];
      harness.pipeline.pause();
      await harness.lastRun().succeed();
      expect([harness.runs.length, told]).toEqual([1, [['settled'], []]]);
      harness.pipeline.resume();
      await settled();
      await harness.lastRun().succeed();
      expect([harness.runs.length, told[1]]).toEqual([2, ['settled']]);
    }
  });

  it('leaves at a stop without a run, and so does one that comes after it', async () => {
    const harness = new PipelineHarness({ concurrency: 1 });
    await take(harness, 1, 'parked');
    const waiting = await take(harness, 2, 'replayed');
    harness.pipeline.stop();
    const late = await take(harness, 3, 'parked');
    await harness.lastRun().succeed();
    await harness.pipeline.whenIdle();
    expect([harness.runs.length, waiting, late]).toEqual([1, ['left'], ['left']]);
  });

  it('does not run after a pause in which another process may have got it', async () => {
    const harness = new PipelineHarness();
    harness.pipeline.pause();
    const told = await take(harness, 1, 'replayed', 1_000);
    await harness.clock.advance(1_000);
    harness.pipeline.resume();
    await settled();
    expect([harness.runs.length, told]).toEqual([0, ['left']]);
  });

  it('takes no place of `maxInFlight` after a failure, and is no slow one', async () => {
    const harness = new PipelineHarness({ maxInFlight: 1, ackWaitMs: 1_000 });
    const told = await take(harness, 1, 'parked');
    await harness.clock.advance(5_000);
    await harness.lastRun().fail(new Error('not now'));
    expect(told).toEqual(['postponed 1 undefined', 'left']);
    expect([harness.pipeline.hasFailedInFlight(1), harness.eventsOf('ackWaitNear')]).toEqual([false, []]);
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'parked' }]);
  });

  it('is a dead letter again after one failure if it is replayed, but not before its retries', async () => {
    const harness = new PipelineHarness({ ...dead, retry: { attempts: 2, delayMs: 100, jitter: 0 } });
    const told = await take(harness, 1, 'replayed');
    await harness.lastRun().fail(new Error('not now'));
    expect([harness.deadLetters.length, told]).toEqual([0, []]);
    await harness.clock.advance(100);
    await harness.lastRun().fail(new Error('never'));
    expect([harness.deadLetters.length, told]).toEqual([1, ['settled']]);
  });

  it('leaves its origin once its dead letter is stored, and not before', async () => {
    const harness = new PipelineHarness({ ...dead, maxDeliveries: 1 });
    harness.deadLetterFailure = new Error('the server is away');
    const kept = await take(harness, 1, 'parked');
    await harness.lastRun().fail(new Error('never'));
    expect(kept).toEqual(['postponed 1 undefined', 'left']);
    harness.deadLetterFailure = undefined;
    const removed = await take(harness, 2, 'parked');
    await harness.lastRun().fail(new Error('never'));
    expect(removed).toEqual(['removed', 'settled']);
  });
});
