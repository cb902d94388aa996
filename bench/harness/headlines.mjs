import { formatFigure } from './report.mjs';

const service = 'a whole service, with default options';

/** The README's table: the work, the alternative, and the case and baseline whose throughput it shows. */
const headlines = [
  ['publishing small events to JetStream', 'the official client', 'jetstream/publish/128b-libraries', 'raw client'],
  ['handling small events from JetStream', 'the official client', 'jetstream/deliver/128b', 'raw client'],
  [service, 'graphile-worker', 'job-queues/loopback/per-job', 'graphile-worker'],
  [service, 'pg-boss', 'job-queues/loopback/per-job', 'pg-boss'],
  [
    service,
    'hand-written code, without retries or timeouts',
    'jetstream/service/loopback/pg-default',
    'hand-written service',
  ],
  ['a whole service, in batches of 100', 'graphile-worker', 'job-queues/loopback/self-batched', 'graphile-worker'],
];

export function formatHeadlines(results) {
  const lines = headlines.map(([work, alternative, name, baseline]) => {
    const { rows } = results.find((result) => result.name === name);
    const row = rows.find((candidate) => candidate.metric === 'perSecond' && candidate.baseline === baseline);
    return `| ${work} | ${alternative} | ${formatFigure(row)} |`;
  });
  return ['| Work | Compared with | Throughput (range) |', '|-|-|-|', ...lines].join('\n');
}
