import { describe, expect, it } from 'vitest';
import { IntervalLimiter } from '../../../../lib/core/limits/interval-limiter.js';

/** Instances with a backlog, each with the offset of its clock, that share 10 runs a second. */
function createInstances(...offsetsMs: number[]) {
  const claimed = new Set<string>();
  const stream = { claim: (id: string) => Promise.resolve(!claimed.has(id) && claimed.add(id).has(id)) };
  const time = { nowMs: 1e12 };
  const instances = offsetsMs.map((offsetMs) => ({
    limiter: new IntervalLimiter(stream, { epochMs: () => time.nowMs + offsetMs }, 10, ['due']),
    runs: 0,
  }));
  const run = async (ms: number): Promise<number[]> => {
    for (const endMs = time.nowMs + ms; time.nowMs < endMs; time.nowMs += 10)
      for (const instance of instances)
        instance.runs += await instance.limiter.consume().then(
          () => 1,
          () => 0,
        );
    return instances.map(({ runs }) => runs);
  };
  return { time, run, claimed };
}

describe('the limiter of perSecond', () => {
  it('divides the rate evenly when one clock is ahead', async () => {
    const [ahead = 0, other = 0] = await createInstances(30, 0).run(10_000);
    expect(ahead + other).toBeGreaterThanOrEqual(100);
    expect(ahead + other).toBeLessThanOrEqual(102);
    expect(Math.abs(ahead - other)).toBeLessThanOrEqual(2);
  });

  it('does not make up for the intervals of an idle period', async () => {
    const { time, run } = createInstances(0);
    const [before = 0] = await run(1_000);
    time.nowMs += 60_070;
    expect(await run(20)).toEqual([before + 1]);
  });

  it.each([1, 2])('keeps a whole interval between the runs of %i instances after an idle period', async (count) => {
    const { time, run } = createInstances(...Array.from({ length: count }, () => 0));
    const total = async (ms: number) => (await run(ms)).reduce((sum, runs) => sum + runs);
    time.nowMs += 80;
    expect([await total(100), await total(30)]).toEqual([1, 2]);
  });

  it('continues after the clock was set back by an hour', async () => {
    const { time, run } = createInstances(0);
    const [before = 0] = await run(1_000);
    time.nowMs -= 3_600_000;
    expect((await run(1_000))[0]).toBeGreaterThanOrEqual(before + 10);
  });

  it('does not mistake an interval of 50 seconds for a clock that was set back', async () => {
    const claims: string[] = [];
    const stream = { claim: async (id: string) => claims.push(id) === claims.indexOf(id) + 1 };
    const limiter = new IntervalLimiter(stream, { epochMs: () => 1e12 }, 0.02, ['due']);
    await limiter.consume();
    await expect(limiter.consume()).rejects.toEqual({ msBeforeNext: 50_000 });
    expect(claims).toHaveLength(2);
  });
});
