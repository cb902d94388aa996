import { expect, it } from 'vitest';

import { poolResults } from '../../../bench/harness/run-case.mjs';

function createRun(own: number[], raw: number[], errors: string[] = []) {
  const toSamples = (rates: number[]) => rates.map((perSecond) => ({ perSecond }));
  return {
    name: 'deliver',
    errors,
    machine: { load: 0 },
    rows: [{ metric: 'perSecond', baseline: 'raw' }],
    samples: { 'nestjs-stan': toSamples(own), raw: toSamples(raw) },
  };
}

it('pooled benchmark runs have the median and the range of all rounds, without those of a failed run', () => {
  const runs = [
    createRun([10, 20, 30], [10, 10, 10]),
    createRun([900], [], ['raw: failed']),
    createRun([8, 18], [2, 2]),
  ];
  expect(poolResults(runs)).toMatchObject([{ runs: 2, rows: [{ figure: 3, min: 1, max: 9, rounds: 5 }] }]);
});
