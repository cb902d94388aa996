import type { RedeliveryItem, RedeliveryList, RetryItem, RetryQuery, StanAdmin } from '../../admin/index.js';
import { formatAge, formatDue, formatGroup } from '../../core/util/format.js';
import { printUnavailable, printWarnings } from '../shared/admin.js';
import type { CliIo } from '../shared/cli-io.js';
import { isUserFacing, printMessage, toMessage } from '../shared/cli-io.js';
import { printJson, printTable } from '../shared/output.js';

/** Prints the events in a backoff, then those that wait for a redelivery. Resolves with the exit code. */
export async function listRetries(admin: StanAdmin, query: RetryQuery, isJson: boolean, io: CliIo): Promise<number> {
  const { items, next, unavailable } = await admin.retries.list(query);
  // Scripts pass the JSON to the actions, which need a retry record. Only such a record has a key.
  const reported = isJson || query.keys !== undefined ? undefined : await readRedeliveries(admin, query, io);
  const others = reported ?? { items: [], warnings: [] };
  const nowMs = io.now().getTime();
  const all = [
    ...items.map((item) => toRetryRow(item, nowMs)),
    ...others.items.map((item) => toRedeliveryRow(item, nowMs)),
  ];
  const rows = all.slice(0, query.limit);
  if (isJson) printJson(io, items);
  else if (rows.length > 0) printTable(io, columns, rows);
  else if (unavailable.length === 0) printMessage(io.stderr, reported === undefined ? noneRecorded : noneKnown);
  if (rows.length > items.length) printWarnings(io, redeliveryNotes);
  printWarnings(io, others.warnings);
  if (next !== undefined || all.length > rows.length)
    printMessage(io.stderr, 'more events wait; raise --limit to see them');
  return printUnavailable(io, unavailable) ? 1 : 0;
}

const noneRecorded = 'no events wait for a retry in a backoff; redeliveries were not checked';
const noneKnown = 'no events wait for a retry, as far as the broker and the running instances know';
const redeliveryNotes = [
  'Only running instances know about redeliveries. After a restart, an event is listed once it fails again.',
  '"retries retry" and "retries dead-letter" skip these events. To give one up, use "dead-letters add".',
];

/** The exit code depends only on the retry records, so a failure becomes a warning. */
async function readRedeliveries(
  admin: StanAdmin,
  { service, subject, sequences }: RetryQuery,
  io: CliIo,
): Promise<RedeliveryList | undefined> {
  try {
    const { items, warnings } = await admin.redeliveries({ service, subject });
    return { items: items.filter(({ sequence }) => sequences?.includes(sequence) ?? true), warnings };
  } catch (error) {
    if (!isUserFacing(error)) throw error;
    printMessage(io.stderr, `could not ask the instances for their failed events: ${toMessage(error)}`);
    return undefined;
  }
}

const columns = ['SERVICE', 'SUBJECT', 'SEQUENCE', 'KEY', 'FAILURES', 'WAITING', 'NEXT', 'ERROR'].map((title) => ({
  title,
  isNumber: title === 'SEQUENCE' || title === 'FAILURES',
}));

function toRetryRow(item: RetryItem, nowMs: number): string[] {
  const { subject, sequence, key = '', failures, since, retryAt, deadLetterBy, error } = item;
  const waiting = formatAge(Math.max(0, nowMs - Date.parse(since)));
  const next = deadLetterBy === undefined ? formatDue(retryAt, nowMs) : 'dead letter';
  return [formatGroup(item), subject, String(sequence), key, String(failures), waiting, next, error];
}

function toRedeliveryRow(item: RedeliveryItem, nowMs: number): string[] {
  const { subject, sequence, state, deliveries, retryAt, error } = item;
  const event = [formatGroup(item), subject, String(sequence), ''];
  if (state === 'hanging') return [...event, '', '', 'still running', 'its handler does not return'];
  const next = retryAt === undefined ? 'redelivery' : `redelivery ${formatDue(retryAt, nowMs)}`;
  return [...event, String(deliveries), '', next, error];
}
