import type { Pause } from '../admin/index.js';
import { formatTime } from '../admin/shared/format.js';
import { printUnavailable, withAdmin } from './shared/admin.js';
import type { CliIo } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags } from './shared/connection.js';
import { printJson, printTable } from './shared/output.js';
import { createProgram, onRun, runProgram, toSubject } from './shared/program.js';

interface PausedOptions extends ConnectionFlags {
  readonly service?: string;
  readonly control?: string;
  readonly json?: boolean;
}

/** Runs `nestjs-stan paused`: which subjects of which services are paused, by whom, and until when. */
export function runPaused(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(createProgram('paused', 'Lists what is paused.', io), io)
    .option('--service <name>', 'only this service or group')
    .option('--control <channel>', 'a control channel that is not named after its service', toSubject)
    .option('--json', 'print JSON');
  onRun(program, async (options: PausedOptions) => {
    const { service, control } = options;
    const { items, unavailable } = await withAdmin(options, io, (admin) => admin.paused({ service, control }));
    printUnavailable(io, unavailable);
    if (options.json === true) printJson(io, items);
    else if (items.length > 0) printTable(io, columns, items.map(toCells));
    else if (!unavailable.some(({ isStandby }) => isStandby)) io.stderr.write('nothing is paused\n');
  });
  return runProgram(program, argv, io);
}

const columns = ['SUBJECT', 'SERVICE', 'BY', 'SINCE', 'UNTIL'].map((title) => ({ title }));

function toCells({ subject, service, group, by = '', at = '', until = '' }: Pause): string[] {
  return [subject, group === undefined ? service : `${service}/${group}`, by, formatTime(at), formatTime(until)];
}
