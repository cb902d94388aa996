import type { Command } from 'commander';

import type { EventState, ScheduleItem, ScheduleRun } from '../admin/index.js';
import { formatTime } from '../admin/shared/format.js';
import { parseText } from '../core/options/parse-settings.js';
import { formatGroup } from '../core/util/format.js';
import { printUnavailable, printWarnings, withAdmin } from './shared/admin.js';
import type { CliIo } from './shared/cli-io.js';
import { printLine } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags } from './shared/connection.js';
import type { DatabaseFlags } from './shared/database.js';
import { printJson, printTable } from './shared/output.js';
import { createProgram, onRun, runProgram, toSequence, toSubject } from './shared/program.js';

interface ScheduleFlags extends ConnectionFlags, Partial<DatabaseFlags> {
  readonly service?: string;
  readonly subject?: string;
  readonly id?: string;
  readonly limit?: number;
  readonly cursor?: string;
  readonly json?: boolean;
  readonly force?: boolean;
}

/** Runs `nestjs-stan schedules`: lists the `@StanCron` jobs and the schedules in outboxes, or runs one now. */
export function runSchedules(argv: readonly string[], io: CliIo): Promise<number> {
  const program = createProgram('schedules', 'Lists the @StanCron jobs and outbox schedules, or runs one now.', io);

  const list = addFlags(
    program.command('list').description('list the jobs with their last runs, then the outbox schedules'),
    io,
  )
    .option('--service <name>', 'only this service or group')
    .option('--subject <subject>', 'only this subject', toSubject)
    .option('--id <id>', 'only the outbox schedules with this id')
    .option('--limit <count>', `list at most this many (default: all, or ${defaultLimit} with --database)`, toSequence)
    .option('--cursor <cursor>', 'continue a list that has stopped at its limit')
    .option('--json', 'print JSON');
  onRun(list, async (flags: ScheduleFlags) => {
    const { service, subject, id, cursor, database } = flags;
    const limit = flags.limit ?? (database === undefined ? Number.MAX_SAFE_INTEGER : defaultLimit);
    const query = { service, subject, id, limit, cursor };
    const { items, next, unavailable } = await withAdmin(flags, io, (admin) => admin.schedules.list(query));
    if (flags.json === true) printJson(io, items);
    else if (items.length > 0) printSchedules(io, items);
    else if (!unavailable.some(({ isStandby }) => isStandby))
      printLine(
        io.stderr,
        (subject ?? id ?? cursor) === undefined ? 'no service has a schedule' : 'no schedule matches',
      );
    if (next !== undefined) printLine(io.stderr, `there are more: continue with --cursor ${next}`);
    return printUnavailable(io, unavailable) ? 1 : 0;
  });

  const run = addFlags(program.command('run').description('run a job now; its schedule does not change'), io)
    .argument('<subject>', 'the subject of the job', toSubject)
    .option('--service <name>', 'fail unless the job belongs to this service')
    .option('--id <id>', 'the id of an outbox schedule; needs --database')
    .option('--force', 'with noOverlap, redeliver a run that no instance knows of, as after a crash');
  onRun(run, async (subject: string, flags: ScheduleFlags) => {
    const request = { subject, service: flags.service, id: flags.id, force: flags.force };
    const { dueAt, warnings, isRedelivery } = await withAdmin(flags, io, (admin) => admin.schedules.run(request));
    printWarnings(io, warnings);
    const action = isRedelivery === true ? 'redelivered the unfinished run' : 'published a run';
    const ofJob = `${action} of "${subject}" with dueAt ${dueAt}; "schedules list" shows its result`;
    const ofSchedule = `added a run of "${subject}" with dueAt ${dueAt} to the outbox; "find" shows its result`;
    printLine(io.stdout, flags.id === undefined ? ofJob : ofSchedule);
  });

  return runProgram(program, argv, io);
}

const defaultLimit = 100;

function addFlags(command: Command, io: CliIo): Command {
  return addConnectionFlags(command, io)
    .option('--database <url>', 'the Postgres or MongoDB database with the outbox schedules', parseText)
    .option('--schema <name>', 'the schema of its tables, or the prefix of its collections', parseText, 'nestjs_stan');
}

function printSchedules(io: CliIo, items: readonly ScheduleItem[]): void {
  const hasIds = items.some(({ id }) => id !== undefined);
  const titles = ['SUBJECT', ...(hasIds ? ['ID'] : []), 'SERVICE', 'SCHEDULE', 'NEXT', 'LAST RUN', 'RESULT'];
  const rows = items.map((item) => (hasIds ? toCells(item).toSpliced(1, 0, item.id ?? '') : toCells(item)));
  printTable(
    io,
    titles.map((title) => ({ title })),
    rows,
  );
}

/** As the result of a job, "sent" would read as a success. */
const openResults: Partial<Record<EventState, string>> = { 'not-sent': 'not started', sent: 'not finished' };

function toCells(item: ScheduleItem): string[] {
  const { subject, id, service, owner, expression, timeZone, state, nextDueAt, lastRun } = item;
  const job = [subject, formatGroup({ service, owner }), `${expression} (${timeZone})`, formatTime(nextDueAt ?? state)];
  if (id !== undefined) return [...job, '', state === 'stopped' ? 'no relay is running' : ''];
  if (lastRun === undefined) return [...job, 'none', ''];
  const { storedAt, isManual, error } = lastRun;
  const result = describeState(lastRun) + (error === undefined ? '' : `: ${error}`);
  return [...job, formatTime(storedAt) + (isManual ? ' (manual)' : ''), result];
}

function describeState({ state, awaitsRedelivery, retryAt }: ScheduleRun): string {
  const result = openResults[state] ?? state;
  if (awaitsRedelivery !== true) return result;
  return `${result}, waits for redelivery${retryAt === undefined ? '' : ` (by ${formatTime(retryAt)})`}`;
}
