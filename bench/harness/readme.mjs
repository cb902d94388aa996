import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { format } from 'prettier';

import { toFactor } from './report.mjs';

const serviceCases = ['job-queues/loopback/per-job', 'jetstream/service/loopback/pg-default'];

/** Each is a label, a metric, and the cases that compare it with the baselines. */
const headlines = [
  ['events/s', 'perSecond', ...serviceCases],
  ['p99 latency', 'p99Ms', ...serviceCases],
  ['idle latency', 'p50Ms', 'job-queues/idle-latency'],
  ['fast set-up', 'perSecond', 'job-queues/loopback/fast', 'jetstream/service/loopback/pg-fast'],
  ['batches', 'perSecond', 'job-queues/loopback/self-batched'],
  ['publishing', 'perSecond', 'stan/publish/128b', 'jetstream/publish/128b-libraries'],
  [
    'handling',
    'perSecond',
    'stan/deliver/128b',
    'jetstream/deliver/128b',
    'stan/handler/pipe',
    'jetstream/handler/pipe',
  ],
  ['requests', 'perSecond', 'jetstream/requests/throughput'],
];

/** Each is a row's title, its baseline in the results, and the prefix of its cases. */
const alternatives = [
  ['raw client, STAN', 'raw client', 'stan/'],
  ['raw client, JetStream', 'raw client', 'jetstream/'],
  ['`@nestjs-plugins`, STAN', 'other transport', 'stan/'],
  ['`@nestjs-plugins`, JetStream', 'other transport', 'jetstream/'],
  ["Nest's NATS transport", "Nest's NATS transport", 'jetstream/'],
  ['graphile-worker', 'graphile-worker', 'job-queues/'],
  ['pg-boss', 'pg-boss', 'job-queues/'],
  ['hand-written service', 'hand-written service', 'jetstream/'],
];

/** Replaces the table of the README's section "Performance". */
export async function updateReadme(results, file = join(import.meta.dirname, '..', '..', 'README.md')) {
  const text = readFileSync(file, 'utf8');
  const pattern = /^\| Compared with .*\n(\|.*\n)+/m;
  if (!pattern.test(text)) throw new Error(`${file} has no table that begins with "Compared with"`);
  const lines = [
    '| Compared with | Ahead | Level | Behind |',
    '|-|-|-|-|',
    ...alternatives.map((alternative) => formatRow(alternative, results)),
  ];
  const table = await format(lines.join('\n'), { parser: 'markdown' });
  writeFileSync(
    file,
    text.replace(pattern, () => table),
  );
}

function formatRow([title, baseline, prefix], results) {
  const [ahead, level, behind] = [[], [], []];
  for (const [label, metric, ...names] of headlines) {
    const ratio = results
      .filter(({ name }) => name.startsWith(prefix) && names.includes(name))
      .flatMap(({ rows }) => rows)
      .find((row) => row.metric === metric && row.baseline === baseline);
    if (ratio === undefined) continue;
    const factor = toFactor(metric, ratio).figure;
    if (ratio.min <= 1 && ratio.max >= 1) level.push(label);
    else (factor > 1 ? ahead : behind).push(`${label} ${factor.toPrecision(2)}×`);
  }
  return `| ${title} | ${[ahead, level, behind].map((cell) => cell.join(', ')).join(' | ')} |`;
}
