import { describeKeptReplay } from '../admin/forget/reject.js';
import type { ForgetResult } from '../admin/index.js';
import { listed } from '../core/errors/describe.js';
import { parseText } from '../core/options/parse-settings.js';
import { formatCount } from '../core/util/format.js';
import { printWarnings, withAdmin } from './shared/admin.js';
import type { CliIo } from './shared/cli-io.js';
import { askToConfirm, printMessage, UsageError } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags, typedFlags } from './shared/connection.js';
import { printTable } from './shared/output.js';
import { createProgram, onRun, repeatable, runProgram, toHandledSubject } from './shared/program.js';

interface ForgetOptions extends ConnectionFlags {
  readonly channel?: string;
  readonly durable?: string;
  readonly database?: string;
  readonly schema: string;
  readonly consumer?: readonly string[];
  readonly yes?: boolean;
}

/** Runs `nestjs-stan forget`: removes the durables of a stopped service, and optionally its records in the event store. */
export function runForget(argv: readonly string[], io: CliIo): Promise<number> {
  const description = 'Removes the durables of a stopped service, to retire it or to rebuild its read model.';
  const program = addConnectionFlags(createProgram('forget', description, io), io)
    .argument('<service>', "a service or a group; for a service with several groups, 'orders/*' or orders/receipts")
    .option('--channel <name>', 'remove only the durables on this channel', toHandledSubject)
    .option(
      '--durable <name>',
      'remove only the durable with this name or client id; the service may keep running',
      parseText,
    )
    .option(
      '--database <url>',
      'also delete its versions, inbox ids and parked events in this Postgres or MongoDB',
      parseText,
    )
    .option('--schema <name>', "the event store's schema, or the prefix of its collections", parseText, 'nestjs_stan')
    .option('--consumer <name>', 'also delete the ids of this inbox.consumer; may be repeated', repeatable(parseText))
    .option('--yes', 'do not ask for confirmation');
  onRun(program, (service: string, options: ForgetOptions, command: typeof program) =>
    forget(service, options, typedFlags(command), io),
  );
  return runProgram(program, argv, io);
}

async function forget(service: string, options: ForgetOptions, flags: readonly string[], io: CliIo): Promise<void> {
  const { channel: subject, durable, database, consumer: consumers = [] } = options;
  if (database !== undefined && subject !== undefined)
    throw new UsageError(
      '--database clears the whole service, since versions are not kept per channel: omit --channel',
    );
  if (database !== undefined && durable !== undefined)
    throw new UsageError('--database clears the whole service, since its durables share their records: omit --durable');
  const what = durable === undefined ? `"${service}"` : `the durable "${durable}" of "${service}"`;
  if (database === undefined && consumers.length > 0) throw new UsageError('--consumer needs --database');
  const confirm = async (plan: ForgetResult): Promise<void> => {
    const rows = plan.durables.map((one) => [one.subject, one.durableName, String(one.total)]);
    if (rows.length > 0) printTable(io, columns, rows);
    printWarnings(io, plan.warnings ?? []);
    if (options.yes !== true) await ask(io, what, plan);
  };
  const { durables, keptReplays, records } = await withAdmin({ ...options, hasSlowQueries: true }, io, (admin) =>
    admin.forget({
      service,
      subject,
      durable,
      records: database !== undefined,
      consumers,
      confirm,
      commandFlags: flags,
    }),
  );
  if (durables.length > 0)
    printMessage(io.stdout, `${what} is forgotten on ${listed(durables.map((one) => `"${one.subject}"`))}`);
  for (const kept of keptReplays) printMessage(io.stdout, describeKeptReplay(kept));
  if (records !== undefined) printMessage(io.stdout, `deleted from the event store: ${formatCounts(records)}`);
}

const columns = [{ title: 'CHANNEL' }, { title: 'DURABLE' }, { title: 'TO HANDLE', isNumber: true }];

async function ask(io: CliIo, what: string, { durables, records }: ForgetResult): Promise<void> {
  const total = durables.reduce((sum, one) => sum + one.total, 0);
  const loss = total === 0 ? '' : `, and never handle ${formatCount(total, 'event')}`;
  const question =
    records === undefined
      ? `Forget ${what} on these channels${loss}?`
      : `Forget ${what}, and delete ${formatCounts(records)} from the event store?`;
  await askToConfirm(io, question);
}

function formatCounts({ versions, inbox, parked, runs }: NonNullable<ForgetResult['records']>): string {
  const counts = [
    formatCount(versions, 'version'),
    formatCount(inbox, 'inbox id'),
    formatCount(parked, 'parked event'),
  ];
  return [...counts, ...(runs === 0 ? [] : [formatCount(runs, 'run record')])].join(', ');
}
