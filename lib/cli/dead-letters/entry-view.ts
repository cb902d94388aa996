import type { DeadLetter } from '../../core/dead-letters/dead-letter.js';
import { causePrefix, decodePayload } from '../../core/dead-letters/dead-letter.js';
import { printable, printableLines, printableStack } from '../../core/errors/printable.js';
import { formatAge, formatCount } from '../../core/util/format.js';
import type { Column } from '../shared/output.js';
import { formatPayload } from '../../admin/shared/payload.js';
import { describeUnreadable, toCause } from '../../admin/dead-letters/dead-letter-entry.js';
import type { DeadLetterStep, StoredDeadLetter } from '../../admin/index.js';

export const entryColumns: readonly Column[] = [
  ...['SEQ', 'AGE', 'STATE', 'EVENT', 'SERVICE', 'HANDLER', 'TRIES'].map((title) => ({ title })),
  { title: 'CAUSE', isCut: true },
];
const maxCauseLength = 60;

/** The `--json` form of an entry: the whole dead letter and its state. */
export function entryAsJson(entry: StoredDeadLetter, now: Date): Record<string, unknown> {
  const { queue, sequence, storedAt, deadLetter, done, bytes } = entry;
  return {
    queue,
    sequence,
    state: done?.action ?? 'open',
    storedAt: storedAt.toISOString(),
    ageMs: now.getTime() - storedAt.getTime(),
    ...(done === undefined ? {} : { done }),
    ...(deadLetter === undefined ? { unreadable: bytes.toString('base64') } : { letter: deadLetter }),
  };
}

/** Formats an entry in full, including stack and payload. */
export function describeEntry(entry: StoredDeadLetter, now: Date, withState = true): string {
  const { sequence, storedAt, deadLetter, done, bytes } = entry;
  const rows: [string, string][] = [
    ['dead letter', String(sequence)],
    ['queue', entry.queue],
    [
      'state',
      done === undefined
        ? withState
          ? 'open'
          : 'not checked'
        : `${done.action}${done.isEdited === true ? ' with an edited payload' : ''} at ${done.at} by ${done.by}${done.to === undefined ? '' : ` to ${done.to}`}`,
    ],
    ['stored', `${storedAt.toISOString()} (${formatAge(now.getTime() - storedAt.getTime())} ago)`],
  ];
  if (deadLetter === undefined) {
    rows.push(['bytes', `${bytes.length}, ${describeUnreadable(bytes)}`]);
    return `${toTable(rows)}\n\n${printableLines(formatPayload(bytes))}`;
  }
  rows.push(
    ['event', `${deadLetter.subject} #${deadLetter.sequence}, published ${deadLetter.timestamp}`],
    ['service', `${deadLetter.service} (client id ${deadLetter.clientId})`],
    ['handler', deadLetter.handler],
    ['deliveries', `${deadLetter.deliveries}, the last one failed ${deadLetter.failedAt}`],
    ...headerRows(deadLetter),
    ['payload', `${decodePayload(deadLetter.payload).length} bytes, as ${deadLetter.payload.encoding}`],
  );
  const cause = deadLetter.error.stack ?? `${deadLetter.error.name}: ${deadLetter.error.message}`;
  const sent = done?.payload === undefined ? '' : `\n\nreplayed as:\n${printableLines(done.payload.data)}`;
  return `${toTable(rows)}\n\n${printableLines(deadLetter.payload.data)}${sent}\n\n${cause.split(causePrefix).map(printableStack).join(causePrefix)}`;
}

function headerRows({ headers = {} }: DeadLetter): [string, string][] {
  return Object.entries(headers).map(([name, value]) => [`header ${name}`, value]);
}

export function describeStep(
  { queue, sequence, action, to, bytes }: DeadLetterStep,
  withQueue = false,
  isDryRun = false,
): string {
  const sent = to === undefined ? '' : ` to ${printable(to)} (${formatCount(bytes, 'byte')})`;
  return `dead letter ${sequence}${withQueue ? ` of ${printable(queue)}` : ''} ${isDryRun ? 'would be ' : ''}${action}${sent}`;
}

export function describeTotal(steps: readonly DeadLetterStep[], isDryRun: boolean): string {
  const total = formatCount(steps.length, 'dead letter');
  if (isDryRun) return `dry run: ${total} selected; nothing was changed`;
  return `${steps[0]?.action ?? 'changed'} ${total} in total`;
}

/** One row of the `list` table. */
export function entryRow({ sequence, storedAt, deadLetter, done, bytes }: StoredDeadLetter, now: Date): string[] {
  const start = [String(sequence), formatAge(now.getTime() - storedAt.getTime()), done?.action ?? 'open'];
  if (deadLetter === undefined)
    return [...start, '?', '?', '?', '?', `${describeUnreadable(bytes)} (${bytes.length} bytes)`];
  const { name, message, cause = `${name}: ${message}` } = toCause(deadLetter.error);
  return [
    ...start,
    `${deadLetter.subject} #${deadLetter.sequence}`,
    deadLetter.service,
    deadLetter.handler,
    String(deadLetter.deliveries),
    oneLine(cause),
  ];
}

function oneLine(text: string): string {
  const line = text.replace(/\s+/g, ' ').trim();
  return line.length <= maxCauseLength ? line : `${line.slice(0, maxCauseLength - 1)}…`;
}

function toTable(rows: readonly (readonly [string, string])[]): string {
  const width = Math.max(...rows.map(([name]) => printable(name).length));
  return rows.map(([name, value]) => `${printable(name).padEnd(width)}  ${printable(value)}`).join('\n');
}
