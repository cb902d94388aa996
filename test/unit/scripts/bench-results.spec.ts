import { expect, it } from 'vitest';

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

it('the shown benchmarks are published only together, each from three runs', () => {
  const names = ['jetstream/service/loopback/pg-default', 'embedded/file', 'job-queues/tuning'];
  const cases = names.map((name) => ({ name }));
  const [service, broker, notShown] = names.map((name) => ({ name, runs: 3 }));

  expect(selectPublishable(cases, [notShown, broker, service])).toEqual([service, broker]);
  expect(() => selectPublishable(cases, [service])).toThrow('fewer of embedded/file');
  expect(() => selectPublishable(cases, [service, { ...broker, runs: 2 }])).toThrow('fewer of embedded/file');
});
