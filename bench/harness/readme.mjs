import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { format } from 'prettier';

const [inbox, handWritten] = ['`inbox`, concurrency 32', 'hand-written service'];

/** Each is a label, the start of a case's name after its broker, a baseline, and optionally the field to show instead of the ratio. */
const headlines = [
  ['exactly once into Postgres with `StanBatch`, events/s', 'postgres/batch', inbox, 'value'],
  ['the same, compared with one transaction per event', 'postgres/batch', inbox],
  ['a handler with `ValidationPipe`, compared with another Nest transport', 'handler/pipe', 'other transport'],
  ['`inbox` and outbox on pipelined `pg`, compared with hand-written code', 'service/loopback/pg-fast', handWritten],
  ['the same with the database 1 ms away', 'service/remote/pg-fast', handWritten],
  ['the same with TypeORM', 'service/remote/typeorm', handWritten],
  ['handling jobs, compared with BullMQ', 'bullmq/handle', 'BullMQ'],
];

const table = /(?<=## Performance\n\n[^|]*)(\|.*\n)+/;

/** Replaces the table of the README's section "Performance". */
export async function updateReadme(results, file = join(import.meta.dirname, '..', '..', 'README.md')) {
  const text = readFileSync(file, 'utf8');
  if (!table.test(text)) throw new Error(`${file} has no table under "## Performance"`);
  const lines = headlines.map(([label, name, baseline, field = 'figure']) => {
    const cells = ['stan', 'jetstream'].map((broker) => {
      const rows = results.filter((result) => result.name.startsWith(`${broker}/${name}`)).flatMap(({ rows }) => rows);
      const number = rows.find((row) => row.metric === 'perSecond' && row.baseline === baseline)?.[field];
      if (number === undefined) return '';
      return field === 'value' ? Number(number.toPrecision(3)).toLocaleString('en-US') : `${number.toPrecision(2)}×`;
    });
    return `| ${[label, ...cells].join(' | ')} |`;
  });
  const markdown = await format(['| | STAN | JetStream |', '|-|-:|-:|', ...lines].join('\n'), { parser: 'markdown' });
  writeFileSync(
    file,
    text.replace(table, () => markdown),
  );
}
