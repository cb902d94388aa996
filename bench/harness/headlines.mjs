import { formatFigure } from './report.mjs';
import { isShown } from './shown.mjs';

/** The README's table: the work, the alternative, and the case and baseline whose throughput it shows. */
const headlines = [
  ['publishing small events to JetStream', 'the official client', 'jetstream/publish/128b-libraries', 'raw client'],
  ['handling small events from JetStream', 'the official client', 'jetstream/deliver/128b', 'raw client'],
  ['publishing small events to STAN', 'the official client', 'stan/publish/128b', 'raw client'],
  ['handling small events from STAN', 'the official client', 'stan/deliver/128b', 'raw client'],
  ...[
    ['with default options', 'per-job'],
    ['in the fast set-up', 'fast'],
    ['on TypeORM in the fast set-up', 'typeorm'],
  ].flatMap(([label, name]) =>
    ['graphile-worker', 'pg-boss'].map((peer) => [
      `a whole service, ${label}`,
      peer,
      `job-queues/loopback/${name}`,
      peer,
    ]),
  ),
  [
    'a whole service, with default options',
    'hand-written code, without retries or timeouts',
    'jetstream/service/loopback/pg-default',
    'hand-written service',
  ],
  ['a whole service, in batches of 100', 'graphile-worker', 'job-queues/loopback/self-batched', 'graphile-worker'],
];

/** The README's cases, and the variants whose rates a reader compares with theirs. */
export const isHeadlineCase = ({ name }) =>
  isShown({ name }) && /^(job-queues|(stan|jetstream)\/(service|publish|deliver))\//.test(name);

/** Separate runs differ by more than the rounds of one run. */
export const minHeadlineRuns = 3;

export function formatHeadlines(results) {
  const lines = headlines.map(([work, alternative, name, baseline]) => {
    const { rows } = results.find((result) => result.name === name);
    const row = rows.find((candidate) => candidate.metric === 'perSecond' && candidate.baseline === baseline);
    return `| ${work} | ${alternative} | ${formatFigure(row)} |`;
  });
  return ['| Work | Compared with | Throughput (range) |', '|-|-|-|', ...lines].join('\n');
}
