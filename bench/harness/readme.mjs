import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { format } from 'prettier';

/** Each is a label, a metric, and the cases that compare it with the baselines. */
const transportHeadlines = [
  ['STAN: events published/s', 'perSecond', 'stan/publish/128b'],
  ['… events handled/s', 'perSecond', 'stan/deliver/128b'],
  ['… with `ValidationPipe`', 'perSecond', 'stan/handler/pipe'],
  ['… requests/s', 'perSecond', 'stan/requests/throughput'],
  ['JetStream: events published/s', 'perSecond', 'jetstream/publish/128b-libraries'],
  ['… events handled/s', 'perSecond', 'jetstream/deliver/128b'],
  ['… with `ValidationPipe`', 'perSecond', 'jetstream/handler/pipe'],
  ['… requests/s', 'perSecond', 'jetstream/requests/throughput'],
];
const serviceHeadlines = [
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

const tables = [
  {
    title: 'transport',
    baselines: ['raw client', 'other transport', "Nest's NATS transport"],
    headlines: transportHeadlines,
  },
  {
    title: 'whole service',
    baselines: ['graphile-worker', 'pg-boss', 'hand-written service'],
    headlines: serviceHeadlines,
  },
];

/** Replaces the tables of the README's section "Performance". */
export async function updateReadme(results, file = join(import.meta.dirname, '..', '..', 'README.md')) {
  let text = readFileSync(file, 'utf8');
  for (const table of tables) {
    const pattern = new RegExp(`^\\| ${table.title} .*\\n(\\|.*\\n)+`, 'm');
    if (!pattern.test(text)) throw new Error(`${file} has no table that begins with "${table.title}"`);
    const markdown = await formatTable(table, results);
    text = text.replace(pattern, () => markdown);
  }
  writeFileSync(file, text);
}

function formatTable({ title, baselines, headlines }, results) {
  const lines = headlines.map(([label, metric, ...names]) => {
    const rows = results.filter(({ name }) => names.includes(name)).flatMap(({ rows }) => rows);
    const cells = baselines.map((baseline) => {
      const ratio = rows.find((row) => row.metric === metric && row.baseline === baseline)?.figure;
      return ratio === undefined ? '' : formatRatio(ratio, metric);
    });
    return `| ${[label, ...cells].join(' | ')} |`;
  });
  const header = [`| ${[title, ...baselines].join(' | ')} |`, `|-|${'-|'.repeat(baselines.length)}`];
  return format([...header, ...lines].join('\n'), { parser: 'markdown' });
}

function formatRatio(ratio, metric) {
  const figure = `${ratio.toPrecision(2)}×`;
  if (Math.abs(ratio - 1) < 0.05) return `level, ${figure}`;
  const isAhead = metric === 'perSecond' ? ratio > 1 : ratio < 1;
  return isAhead ? `**ahead**, ${figure}` : `behind, ${figure}`;
}
