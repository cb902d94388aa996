import type { Command } from 'commander';

import { printable } from '../core/errors/printable.js';
import { parseText } from '../core/options/parse-settings.js';
import type { OutboxAdmin, OutboxEntry, OutboxFilter } from '../core/outbox/outbox-admin.js';
import { decodeHeaders } from '../core/payload/headers.js';
import type { CliIo } from './shared/cli-io.js';
import { CommandError, printLine, printMessage } from './shared/cli-io.js';
import { describeMissingOutbox, toOutboxJson, withOutbox } from './shared/outbox.js';
import { formatAge, formatBytes, printJson, printTable } from './shared/output.js';
import { formatPayload } from './shared/payload.js';
import { createProgram, exitCodes, onRun, runProgram, toSequence, toSubject } from './shared/program.js';

interface OutboxFlags extends OutboxFilter {
  readonly database: string;
  readonly schema: string;
}

/** Runs `nestjs-stan outbox`. It needs only the database, so it works while the broker is down. */
export function runOutbox(argv: readonly string[], io: CliIo): Promise<number> {
  const program = createProgram('outbox', 'Lists, retries or discards the events in an outbox.', io);

  const list = addFlags(
    program.command('list').description('list the events that are not published yet, refused ones first'),
  )
    .option('--limit <count>', 'list at most this many', toSequence, 50)
    .option('--json', 'print JSON');
  onRun(list, (flags: OutboxFlags & { readonly limit: number; readonly json?: boolean }) =>
    run(flags, 'read', async (outbox) => {
      const entries = await outbox.list(flags, io.now().getTime(), flags.limit + 1);
      const shown = entries.slice(0, flags.limit);
      if (flags.json === true) printJson(io, shown.map(toOutboxJson));
      else printEntries(shown, io);
      if (entries.length > shown.length)
        printLine(io.stderr, `showing the first ${shown.length}: raise --limit to see more`);
    }),
  );

  const retry = addFlags(
    program.command('retry').description('retry refused events now instead of after their backoff'),
  );
  onRun(
    retry.argument('[id]', 'the id of one event (default: all refused events)'),
    (id: string | undefined, flags: OutboxFlags) =>
      run(flags, 'write', async (outbox) => {
        const count = await outbox.retry({ ...flags, id });
        if (count === 0 && id !== undefined)
          throw new CommandError(`the outbox has no refused event with the id "${id}"`);
        printLine(
          io.stdout,
          count === 0 ? 'no event is refused' : `retrying ${count} ${count === 1 ? 'event' : 'events'}`,
        );
      }),
  );

  const discard = addFlags(
    program.command('discard').description('delete an event, so that later events of its key are published'),
  )
    .argument('<id>', 'the id of the event')
    .option('--yes', 'do not ask for confirmation');
  onRun(discard, (id: string, flags: OutboxFlags & { readonly yes?: boolean }) =>
    run(flags, 'write', (outbox) => discardEvent(outbox, { ...flags, id }, flags.yes === true, io)),
  );

  return runProgram(program, argv, io);
}

function addFlags(command: Command): Command {
  return command
    .requiredOption('--database <url>', 'the Postgres or MongoDB database of the event store', parseText)
    .option('--schema <name>', 'the schema of its tables, or the prefix of its collections', parseText, 'nestjs_stan')
    .option('--service <name>', 'only events of this service', parseText)
    .option('--subject <subject>', 'only events of this subject', toSubject);
}

async function run(
  { database, schema }: OutboxFlags,
  access: 'read' | 'write',
  work: (outbox: OutboxAdmin) => Promise<void>,
): Promise<number> {
  const code = await withOutbox({ url: database, schema }, access, (outbox) => work(outbox).then(() => exitCodes.fine));
  if (code === undefined) throw new CommandError(describeMissingOutbox(schema));
  return code;
}

function printEntries(entries: readonly OutboxEntry[], io: CliIo): void {
  if (entries.length === 0) {
    printLine(io.stdout, 'no events in the outbox');
    return;
  }
  const now = io.now().getTime();
  const titles = ['ID', 'SERVICE', 'SUBJECT', 'KEY', 'SIZE', 'STATE', 'ERROR'];
  const rows = entries.map(
    ({ id, service, subject, headerText, bytes, state, addedAtMs, dueAtMs = now, error = '' }) => {
      const status =
        state === 'later' ? `due in ${formatAge(dueAtMs - now)}` : `${state} for ${formatAge(now - addedAtMs)}`;
      return [id, service, subject, decodeHeaders(headerText).get('key') ?? '', formatBytes(bytes), status, error];
    },
  );
  printTable(
    io,
    titles.map((title) => ({ title, isNumber: title === 'SIZE' })),
    rows,
  );
}

/** Prints the event before it deletes it, so that the output is a last copy. */
async function discardEvent(
  outbox: OutboxAdmin,
  filter: OutboxFilter & { readonly id: string },
  isConfirmed: boolean,
  io: CliIo,
): Promise<void> {
  const entries = await outbox.list(filter, io.now().getTime(), 100);
  const [entry] = entries;
  const missing = new CommandError(`the outbox has no event with the id "${filter.id}"; it may have been published`);
  if (entry === undefined) throw missing;
  if (entries.some(({ service, subject }) => service !== entry.service || subject !== entry.subject))
    throw new CommandError(
      `several events have the id "${filter.id}": choose one with --service and --subject; nothing was changed`,
    );
  const name = `the ${entry.state === 'later' ? 'delayed' : entry.state} event of ${entry.service} on ${entry.subject}`;
  if (!isConfirmed) {
    const reply = await io.ask(`Discard ${printable(name)}? It will never be published. [y/N] `);
    if (reply === undefined)
      throw new CommandError('cannot ask for confirmation without a terminal: add --yes; nothing was changed');
    if (!/^y(es)?$/i.test(reply.trim())) throw new CommandError('nothing was changed');
  }
  const payload = await outbox.readPayload(entry);
  if (payload === undefined) throw missing;
  printMessage(io.stdout, formatPayload(payload));
  if (!(await outbox.discard(entry))) throw missing;
  printMessage(io.stderr, `discarded ${name}${entries.length > 1 ? '; more events have this id' : ''}`);
}
