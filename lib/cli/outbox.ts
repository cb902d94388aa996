import type { Command } from 'commander';

import { StanAdmin } from '../admin/index.js';
import type { OutboxDiscardAllRequest, OutboxItem, OutboxRequest, StanAdminOutbox } from '../admin/index.js';
import { formatPayload } from '../admin/shared/payload.js';
import { printable } from '../core/errors/printable.js';
import { parseText } from '../core/options/parse-settings.js';
import { formatAge, formatBytes, formatCount } from '../core/util/format.js';
import { printWarnings } from './shared/admin.js';
import type { CliIo } from './shared/cli-io.js';
import { askToConfirm, CommandError, printLine, printMessage } from './shared/cli-io.js';
import { acceptConnectionFlags } from './shared/connection.js';
import { describeMissingOutbox, withStores } from './shared/database.js';
import type { DatabaseFlags } from './shared/database.js';
import { printJson, printTable } from './shared/output.js';
import { createProgram, onRun, runProgram, schemaFlag, toSequence, toSubject } from './shared/program.js';

type OutboxFlags = DatabaseFlags & OutboxRequest;

/** Runs `nestjs-stan outbox`. It needs only the database, so it works while the broker is down. */
export function runOutbox(argv: readonly string[], io: CliIo): Promise<number> {
  const program = createProgram('outbox', 'Lists, retries or discards the events in an outbox.', io);

  const list = addFlags(
    program.command('list').description('list the events that are not published yet, refused ones first'),
  )
    .option('--limit <count>', 'list at most this many', toSequence, 50)
    .option('--json', 'print JSON');
  onRun(list, (flags: OutboxFlags & { readonly limit: number; readonly json?: boolean }) =>
    run(flags, io, async (outbox) => {
      const { items, next } = await outbox.list(flags);
      if (flags.json === true) printJson(io, items);
      else printItems(items, io);
      if (next !== undefined) printLine(io.stderr, `showing the first ${items.length}: raise --limit to see more`);
    }),
  );

  const retry = addFlags(
    program.command('retry').description('retry refused events now instead of after their backoff'),
  );
  onRun(
    retry.argument('[id]', 'the id of one event (default: all refused events)'),
    (id: string | undefined, flags: OutboxFlags) =>
      run(flags, io, async (outbox) => {
        const { done } = await outbox.retry({ service: flags.service, subject: flags.subject, id });
        printLine(
          io.stdout,
          done === 0 ? 'there are no refused events to retry' : `retrying ${formatCount(done, 'event')}`,
        );
      }),
  );

  const discard = addFlags(
    program
      .command('discard')
      .description('delete one event or all of a subject, so that later events of their keys are published'),
  )
    .argument('[id]', 'the id of one event (default: all events of --subject)')
    .option('--yes', 'do not ask for confirmation');
  onRun(discard, async (id: string | undefined, flags: OutboxFlags & { readonly yes?: boolean }) => {
    const { service, subject, yes = false } = flags;
    if (id !== undefined) return run(flags, io, (outbox) => discardEvent(outbox, { service, subject, id }, yes, io));
    if (subject === undefined)
      throw new CommandError('name the id of one event, or discard all events of a subject with --subject');
    return run({ ...flags, hasSlowQueries: true }, io, (outbox) =>
      discardSubject(outbox, { service, subject }, yes, io),
    );
  });

  return runProgram(program, argv, io);
}

function addFlags(command: Command): Command {
  return acceptConnectionFlags(command)
    .requiredOption('--database <url>', 'the Postgres or MongoDB database of the event store', parseText)
    .option(...schemaFlag)
    .option('--service <name>', 'only events of this service', parseText)
    .option('--subject <subject>', 'only events of this subject', toSubject);
}

function run(flags: OutboxFlags, io: CliIo, work: (outbox: StanAdminOutbox) => Promise<void>): Promise<void> {
  return withStores(flags, async (stores) => {
    const { outbox } = new StanAdmin({ stores, log: (message) => printMessage(io.stderr, message) });
    if ((await outbox.list({ limit: 1 })).sources === 0) throw new CommandError(describeMissingOutbox(flags.schema));
    await work(outbox);
  });
}

function printItems(items: readonly OutboxItem[], io: CliIo): void {
  if (items.length === 0) {
    printLine(io.stdout, 'no events in the outbox');
    return;
  }
  const now = io.now().getTime();
  const titles = ['ID', 'SERVICE', 'SUBJECT', 'KEY', 'SIZE', 'STATE', 'ERROR'];
  const rows = items.map(({ id, service, subject, headers, bytes, state, waitingSince = '', dueAt, error = '' }) => {
    const status =
      dueAt === undefined
        ? `${state} for ${formatAge(now - Date.parse(waitingSince))}`
        : `due in ${formatAge(Date.parse(dueAt) - now)}`;
    return [id, service, subject, headers['key'] ?? '', formatBytes(bytes), status, error];
  });
  printTable(
    io,
    titles.map((title) => ({ title, isNumber: title === 'SIZE' })),
    rows,
  );
}

/** Prints the event before it is deleted, so that the output is a last copy. */
async function discardEvent(
  outbox: StanAdminOutbox,
  request: OutboxRequest & { readonly id: string },
  isConfirmed: boolean,
  io: CliIo,
): Promise<void> {
  let name = '';
  const confirm = async ({ state, service, subject }: OutboxItem, payload: Buffer): Promise<void> => {
    name = `the ${state === 'later' ? 'delayed' : state} event of ${service} on ${subject}`;
    if (!isConfirmed) await askToConfirm(io, `Discard ${printable(name)}? It will never be published.`);
    printMessage(io.stdout, formatPayload(payload));
  };
  const { warnings } = await outbox.discard({ ...request, confirm });
  printMessage(io.stderr, [`discarded ${name}`, ...warnings].join('; '));
}

async function discardSubject(
  outbox: StanAdminOutbox,
  request: OutboxDiscardAllRequest,
  isConfirmed: boolean,
  io: CliIo,
): Promise<void> {
  const confirm: OutboxDiscardAllRequest['confirm'] = async ({ waiting, refused, later }, services) => {
    const events = `${refused} refused, ${waiting} waiting and ${later} delayed events of ${services.join(', ')} on ${request.subject}`;
    await askToConfirm(io, `Discard ${printable(events)}? They will never be published, and no copy is printed.`);
  };
  const { done, warnings } = await outbox.discardAll(isConfirmed ? request : { ...request, confirm, keepsNew: true });
  printWarnings(io, warnings);
  printMessage(io.stdout, `discarded ${formatCount(done, 'event')} on ${request.subject}`);
}
