import type { EventState, ScheduleItem, ScheduleRun } from '../admin/index.js';
import { formatTime } from '../admin/shared/format.js';
import { formatGroup } from '../core/util/format.js';
import { printUnavailable, printWarnings, withAdmin } from './shared/admin.js';
import type { CliIo } from './shared/cli-io.js';
import { printLine } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags } from './shared/connection.js';
import { printJson, printTable } from './shared/output.js';
import { createProgram, onRun, runProgram, toSubject } from './shared/program.js';

interface ScheduleFlags extends ConnectionFlags {
  readonly service?: string;
  readonly json?: boolean;
  readonly force?: boolean;
}

/** Runs `nestjs-stan schedules`: lists the `@StanCron` jobs, or runs one now. */
export function runSchedules(argv: readonly string[], io: CliIo): Promise<number> {
  const program = createProgram('schedules', 'Lists the @StanCron jobs, or runs one now.', io);

  const list = addConnectionFlags(program.command('list').description('list the jobs, each with its last run'), io)
    .option('--service <name>', 'only this service or group')
    .option('--json', 'print JSON');
  onRun(list, async (flags: ScheduleFlags) => {
    const query = { service: flags.service, limit: Number.MAX_SAFE_INTEGER };
    const { items, unavailable } = await withAdmin(flags, io, (admin) => admin.schedules.list(query));
    if (flags.json === true) printJson(io, items);
    else if (items.length > 0) printTable(io, columns, items.map(toCells));
    else if (!unavailable.some(({ isStandby }) => isStandby)) io.stderr.write('no service has a schedule\n');
    return printUnavailable(io, unavailable) ? 1 : 0;
  });

  const run = addConnectionFlags(program.command('run').description('run a job now; its schedule does not change'), io)
    .argument('<subject>', 'the subject of the job', toSubject)
    .option('--service <name>', 'fail unless the job belongs to this service')
    .option('--force', 'with noOverlap, redeliver a run that no instance knows of, as after a crash');
  onRun(run, async (subject: string, flags: ScheduleFlags) => {
    const request = { subject, service: flags.service, force: flags.force };
    const { dueAt, warnings, isRedelivery } = await withAdmin(flags, io, (admin) => admin.schedules.run(request));
    printWarnings(io, warnings);
    const action = isRedelivery === true ? 'redelivered the unfinished run' : 'published a run';
    printLine(io.stdout, `${action} of "${subject}" with dueAt ${dueAt}; "schedules list" shows its result`);
  });

  return runProgram(program, argv, io);
}

const columns = ['SUBJECT', 'SERVICE', 'SCHEDULE', 'NEXT', 'LAST RUN', 'RESULT'].map((title) => ({ title }));

/** As the result of a job, "sent" would read as a success. */
const openResults: Partial<Record<EventState, string>> = { 'not-sent': 'not started', sent: 'not finished' };

function toCells({ subject, service, owner, expression, timeZone, state, nextDueAt, lastRun }: ScheduleItem): string[] {
  const job = [subject, formatGroup({ service, owner }), `${expression} (${timeZone})`, formatTime(nextDueAt ?? state)];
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
