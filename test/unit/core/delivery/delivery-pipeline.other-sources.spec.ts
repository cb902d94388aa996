import { describe, expect, it } from 'vitest';
import type { Source } from '../../../../lib/core/delivery/sources.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { settled } from '../../../support/fake-clock.js';
import { PipelineHarness, makeMessage } from '../../../support/pipeline-harness.js';

/** Submits an event from a source other than the server, and records the calls to that source. */
async function take(harness: PipelineHarness, sequence: number, kind: 'parked' | 'replayed', ackDeadlineMs = Infinity) {
  const reported: string[] = [];
  const message = makeMessage(sequence);
  const source: Source = {
    kind,
    ...(kind === 'replayed' && { carrier: { message, ackDeadlineMs } }),
    left: (isSettled) => void reported.push(isSettled ? 'settled' : 'left'),
    ...(kind === 'parked' && {
      postpone: async (_error, deliveries, laterMs) => void reported.push(`postponed ${deliveries} ${laterMs}`),
      remove: async () => void reported.push('removed'),
    }),
  };
  harness.pipeline.acceptFrom(message, source);
  await settled();
  return reported;
}

const dead: StanSubscriptionOptions = { deadLetter: { subject: 'dead' } };

describe('an event from a source other than the server', () => {
  it('waits during a pause, and runs after it', async () => {
    const harness = new PipelineHarness();
    harness.pipeline.pause();
    const reported = await take(harness, 1, 'parked');
    expect([harness.runs.length, harness.pipeline.waitingCount(), reported]).toEqual([0, 1, []]);
    harness.pipeline.resume();
    await settled();
    await harness.lastRun().succeed();
    expect([harness.pipeline.waitingCount(), reported]).toEqual([0, ['settled']]);
  });

  it('waits through a pause that begins after it was queued, also in a lane', async () => {
    for (const lane of [undefined, () => 'one']) {
      const harness = new PipelineHarness({ concurrency: 1, ...(lane && { lane }) });
      const reported = [await take(harness, 1, 'parked'), await take(harness, 2, 'parked')];
      harness.pipeline.pause();
      await harness.lastRun().succeed();
      expect([harness.runs.length, reported]).toEqual([1, [['settled'], []]]);
      harness.pipeline.resume();
      await settled();
      await harness.lastRun().succeed();
      expect([harness.runs.length, reported[1]]).toEqual([2, ['settled']]);
    }
  });

  it('is released without running at a stop, as is one that arrives later', async () => {
    const harness = new PipelineHarness({ concurrency: 1 });
    await take(harness, 1, 'parked');
    const waiting = await take(harness, 2, 'replayed');
    harness.pipeline.stop();
    const late = await take(harness, 3, 'parked');
    await harness.lastRun().succeed();
    await harness.pipeline.whenIdle();
    expect([harness.runs.length, waiting, late]).toEqual([1, ['left'], ['left']]);
  });

  it('does not run after a pause during which another process may have taken it', async () => {
    const harness = new PipelineHarness();
    harness.pipeline.pause();
    const reported = await take(harness, 1, 'replayed', 1_000);
    await harness.clock.advance(1_000);
    harness.pipeline.resume();
    await settled();
    expect([harness.runs.length, reported]).toEqual([0, ['left']]);
  });

  it('holds no `maxInFlight` slot after a failure, and is not reported as slow', async () => {
    const harness = new PipelineHarness({ maxInFlight: 1, ackWaitMs: 1_000 });
    const reported = await take(harness, 1, 'parked');
    await harness.clock.advance(5_000);
    await harness.lastRun().fail(new Error('not now'));
    expect(reported).toEqual(['postponed 1 undefined', 'left']);
    expect([harness.pipeline.table.hasFailedInFlight(1), harness.eventsOf('ackWaitNear')]).toEqual([false, []]);
    expect(harness.eventsOf('handlerError')).toMatchObject([{ next: 'parked' }]);
  });

  it('is dead-lettered again after one failed delivery if it is a replay, but only after its retries', async () => {
    const harness = new PipelineHarness({ ...dead, retry: { attempts: 2, delayMs: 100, jitter: 0 } });
    const reported = await take(harness, 1, 'replayed');
    await harness.lastRun().fail(new Error('not now'));
    expect([harness.deadLetters.length, reported]).toEqual([0, []]);
    await harness.clock.advance(100);
    await harness.lastRun().fail(new Error('never'));
    expect([harness.deadLetters.length, reported]).toEqual([1, ['settled']]);
  });

  it('is removed from its source only after its dead letter is stored', async () => {
    const harness = new PipelineHarness({ ...dead, maxDeliveries: 1 });
    harness.deadLetterFailure = new Error('the server is down');
    const kept = await take(harness, 1, 'parked');
    await harness.lastRun().fail(new Error('never'));
    expect(kept).toEqual(['postponed 1 undefined', 'left']);
    harness.deadLetterFailure = undefined;
    const removed = await take(harness, 2, 'parked');
    await harness.lastRun().fail(new Error('never'));
    expect(removed).toEqual(['removed', 'settled']);
  });
});
