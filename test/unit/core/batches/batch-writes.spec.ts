import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { systemClock } from '../../../../lib/core/util/clock.js';
import { BatchRun } from '../../../../lib/core/batches/batch-run.js';
import { BatchWrites } from '../../../../lib/core/batches/batch-writes.js';
import { describeProblem, ProblemRegistry } from '../../../../lib/core/reports/problems.js';

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }));
afterEach(() => void vi.useRealTimers());

/** The only slot, taken by a write for one event with an ack wait of a second. */
function startWrite() {
  const problems = new ProblemRegistry();
  const scope = { name: 'Views.viewed', options: { ackWaitMs: 1_000 }, clock: systemClock, problems };
  const delivery = { message: { subject: 'viewed', sequence: 7 }, isAbandoned: false };
  const context = { isAwaited: true };
  const slots = new BatchWrites(1, () => undefined);
  const release = slots.take([new BatchRun(scope as never, delivery as never, context)]);
  return { problems, delivery, context, slots, release };
}

it('keeps the slot of a write within its ack wait, although its handler has ended', () => {
  const { context, slots } = startWrite();
  context.isAwaited = false;
  vi.advanceTimersByTime(999);
  expect(slots.hasFree()).toBe(false);
  vi.advanceTimersByTime(1);
  expect(slots.hasFree()).toBe(true);
});

it('reports a write that hangs, and frees its slot once its event is dead-lettered on request', () => {
  const { problems, delivery, slots, release } = startWrite();
  vi.advanceTimersByTime(2_900);
  expect(problems.list().map(describeProblem)).toEqual([]);
  vi.advanceTimersByTime(100);
  expect(problems.list().map(describeProblem)).toEqual([
    expect.stringContaining('"viewed" in Views.viewed has been stalled for 3s'),
  ]);
  expect(slots.hasFree()).toBe(false);

  delivery.isAbandoned = true;
  vi.advanceTimersByTime(1_000);
  expect(slots.hasFree()).toBe(true);

  slots.take([]);
  release();
  expect(problems.list().map(describeProblem)).toEqual([]);
  // The late end of the write does not free the slot of the next one.
  expect(slots.hasFree()).toBe(false);
});
