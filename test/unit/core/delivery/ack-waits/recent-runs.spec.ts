import { expect, it } from 'vitest';

import { RecentRuns } from '../../../../../lib/core/delivery/ack-waits/recent-runs.js';

const quick = (count) => Array.from({ length: count }, () => 10);

it.each([
  ['the second slowest run', [20_000, 6_000, 1_000], 6_000],
  ['the last run if that is the slowest', [10, 10, 20_000], 20_000],
  ['a slow job if two of the last ten runs were slow', [20_000, 20_000, ...quick(8)], 20_000],
  ['a quick job once only one of the last ten runs was slow', [20_000, 20_000, ...quick(9)], 10],
  ['a quick job if one job in 15 is slow', [1, 2, 3].flatMap(() => [...quick(13), 20_000, 10]), 10],
])('the usual run time is that of %s', (_, runsMs, usualMs) => {
  const runs = new RecentRuns({ ackWaitMs: 30_000 });
  for (const runMs of runsMs) runs.record(runMs);
  expect(runs.usualMs).toBe(usualMs);
});
