import { expect, it, onTestFinished, vi } from 'vitest';

import { selectPublishable } from '../../../bench/harness/published.mjs';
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

it('a headline benchmark is published only together with its variants', () => {
  const printError = vi.spyOn(console, 'error').mockImplementation(() => {});
  onTestFinished(() => printError.mockRestore());
  const names = ['jetstream/service/loopback/pg-default', 'jetstream/service/loopback/pg-fast', 'embedded/file'];
  const cases = [...names.map((name) => ({ name })), { name: 'job-queues/tuning', onlyByName: true }];
  const [headline, variant, other] = names.map((name) => ({ name, errors: [], runs: 3 }));

  expect(selectPublishable(cases, [headline, variant, other])).toEqual([headline, variant, other]);
  expect(selectPublishable(cases, [other])).toEqual([other]);
  expect(printError).not.toHaveBeenCalled();

  expect(selectPublishable(cases, [headline, other])).toEqual([other]);
  expect(selectPublishable(cases, [headline, { ...variant, runs: 2 }])).toEqual([]);
  expect(printError).toHaveBeenLastCalledWith(expect.stringContaining('pg-fast'));
});
