import { describe, expect, it } from 'vitest';

import { ConnectFailedError } from '../../../../lib/core/errors/connection.js';
import {
  describeProblem,
  ProblemRegistry,
  stalledForMs,
  toProblem,
  toStallProblem,
} from '../../../../lib/core/reports/problems.js';
import { FakeClock } from '../../../support/fake-clock.js';

const problem = (cause) => ({ kind: 'store', cause });

describe('ProblemRegistry', () => {
  it('lists a problem until it is cleared, and reports when it is new, changed or resolved', () => {
    const problems = new ProblemRegistry(new FakeClock());
    expect(['down', 'down', 'read-only'].map((text) => problems.report('store', problem(text)))).toEqual([
      true,
      false,
      true,
    ]);
    expect(problems.list()).toEqual([problem('read-only')]);
    expect([problems.clear('store'), problems.clear('store')]).toEqual([true, false]);
    expect(problems.list()).toEqual([]);
  });

  it('drops a temporary problem that is not reported again in time', () => {
    const clock = new FakeClock();
    const problems = new ProblemRegistry(clock);
    problems.report('permission', problem('denied'), 100);
    clock.advanceSync(99);
    expect(problems.report('permission', problem('denied'), 100)).toBe(false);
    clock.advanceSync(100);
    expect(problems.list()).toEqual([]);
    expect(problems.report('permission', problem('denied'), 100)).toBe(true);
  });

  it('runs each check when the problems are listed, until the check is removed', () => {
    const problems = new ProblemRegistry(new FakeClock());
    const found = [];
    const remove = problems.watch(() => found);
    problems.watch(() => undefined);
    found.push(problem('stalled'));
    expect(problems.list()).toEqual([problem('stalled')]);
    remove();
    expect(problems.list()).toEqual([]);
  });
});

describe('the problem of an error', () => {
  it('has the advice as its remedy, even if the reason contains a semicolon', () => {
    const error = new ConnectFailedError(['nats://nats:4222'], 'refused; again', { advice: 'start it' });
    const found = toProblem({ kind: 'connection' }, error);
    expect(found).toMatchObject({ cause: expect.stringMatching(/refused; again$/), remedy: 'start it' });
    expect(describeProblem(found)).toBe(error.message);
  });
});

describe('stalls', () => {
  it('begin three ack waits after the start of the wait or the last progress, whichever is later', () => {
    expect(stalledForMs({ sinceMs: 0, ackWaitMs: 100 }, 299)).toBeUndefined();
    expect(stalledForMs({ sinceMs: 0, ackWaitMs: 100 }, 300)).toBe(300);
    expect(stalledForMs({ sinceMs: 0, progressAtMs: 50, ackWaitMs: 100 }, 300)).toBeUndefined();
    expect(stalledForMs({ sinceMs: 50, progressAtMs: 0, ackWaitMs: 100 }, 300)).toBeUndefined();
  });

  it('are described with their duration, cause and last error', () => {
    const stall = { work: '"orders"', forMs: 185_000, cause: 'event 7 keeps failing', lastError: 'timeout' };
    expect(describeProblem(toStallProblem({}, stall))).toBe(
      '"orders" has been stalled for 3m 5s: event 7 keeps failing; last error: timeout',
    );
  });
});
