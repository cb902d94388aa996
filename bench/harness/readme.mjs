import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { format } from 'prettier';

const baselines = ['graphile-worker', 'pg-boss', 'hand-written service'];

/** Each is a label, a metric, and the cases that compare it with the baselines. */
const headlines = [
  ['default options: events/s', 'perSecond', 'job-queues/loopback/per-job', 'jetstream/service/loopback/pg-default'],
  ['… CPU of Node per event', 'nodeCpuMicros', 'job-queues/loopback/per-job', 'jetstream/service/loopback/pg-default'],
  [
    '… CPU of Node, Postgres and broker',
    'totalCpuMicros',
    'job-queues/loopback/per-job',
    'jetstream/service/loopback/pg-default',
  ],
  ['… events/s, database 1 ms away', 'perSecond', 'job-queues/remote/per-job'],
  ['… p99 latency under load', 'p99Ms', 'job-queues/loopback/per-job', 'jetstream/service/loopback/pg-default'],
  ['… latency when idle', 'p50Ms', 'job-queues/idle-latency'],
  ['batches of 100: events/s', 'perSecond', 'job-queues/loopback/batched'],
  ['… if the queue gets single jobs too', 'perSecond', 'job-queues/loopback/self-batched'],
];

const table = /(?<=## Performance\n\n[^|]*)(\|.*\n)+/;

/** Replaces the table of the README's section "Performance". */
export async function updateReadme(results, file = join(import.meta.dirname, '..', '..', 'README.md')) {
  const text = readFileSync(file, 'utf8');
  if (!table.test(text)) throw new Error(`${file} has no table under "## Performance"`);
  const lines = headlines.map(([label, metric, ...names]) => {
    const rows = results.filter(({ name }) => names.includes(name)).flatMap(({ rows }) => rows);
    const cells = baselines.map((baseline) => {
      const ratio = rows.find((row) => row.metric === metric && row.baseline === baseline)?.figure;
      return ratio === undefined ? '' : `${ratio.toPrecision(2)}×`;
    });
    return `| ${[label, ...cells].join(' | ')} |`;
  });
  const header = [`| compared with | ${baselines.join(' | ')} |`, `|-|${'-:|'.repeat(baselines.length)}`];
  const markdown = await format([...header, ...lines].join('\n'), { parser: 'markdown' });
  writeFileSync(
    file,
    text.replace(table, () => markdown),
  );
}
