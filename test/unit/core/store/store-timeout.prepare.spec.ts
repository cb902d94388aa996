import { describe, expect, it } from 'vitest';

import { describeProblem, ProblemRegistry } from '../../../../lib/core/reports/problems.js';
import { waitForPrepare } from '../../../../lib/core/store/store-timeout.js';
import { FakeClock } from '../../../support/fake-clock.js';
import { latch } from '../../../support/wait.js';

describe('waiting for the event store at the start', () => {
  function startWaiting() {
    const clock = new FakeClock();
    const problems = new ProblemRegistry(clock);
    const warnings: string[] = [];
    const prepared = latch();
    const waiting = waitForPrepare(prepared.promise, (text) => warnings.push(text), { problems, clock });
    return { clock, problems, warnings, prepared, waiting };
  }

  it('is a problem until the store is ready, and is logged after ten seconds', async () => {
    const { clock, problems, warnings, prepared, waiting } = startWaiting();
    expect([problems.list().map(describeProblem), warnings]).toEqual([
      [expect.stringContaining("event store's database")],
      [],
    ]);
    await clock.advance(10_000);
    expect(warnings).toEqual(problems.list().map(describeProblem));
    prepared.open();
    await waiting;
    expect([problems.list().map(describeProblem), clock.pendingCount()]).toEqual([[], 0]);
  });

  it('fails after ten minutes', async () => {
    const { clock, waiting } = startWaiting();
    const failure = expect(waiting).rejects.toMatchObject({ code: 'STAN_STORE_TIMEOUT' });
    await clock.advance(600_000);
    await failure;
  });
});
