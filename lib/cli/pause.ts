import type { Command } from 'commander';
import { formatTime, toIsoTime } from '../admin/shared/format.js';
import { resumeCommand } from '../core/errors/shell-command.js';
import { printWarnings, withAdmin } from './shared/admin.js';
import type { CliIo } from './shared/cli-io.js';
import { printLine } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags, typedFlags } from './shared/connection.js';
import { createProgram, onRun, runProgram, toDuration, toHandledSubject, toSubject } from './shared/program.js';

interface ServiceOptions extends ConnectionFlags {
  readonly service: string;
  readonly control?: string;
}

/** Runs `nestjs-stan pause`: stops a service from handling a subject. */
export function runPause(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addServiceFlags(
    createProgram('pause', 'Stops a service from handling a subject; running handlers finish.', io),
    io,
  ).option('--for <time>', 'resume automatically after this time, such as 1h', toDuration);
  onRun(program, async (subject: string, options: ServiceOptions & { readonly for?: number }, command: Command) => {
    const { service, control, for: forMs } = options;
    const end =
      forMs === undefined
        ? `"${resumeCommand(subject, service, typedFlags(command, ['control']))}"`
        : formatTime(toIsoTime(Date.now() + forMs));
    const { warnings } = await withAdmin(options, io, (admin) => admin.pause({ subject, service, control, forMs }));
    printWarnings(io, warnings);
    printLine(io.stdout, `"${service}" pauses "${subject}" until ${end}`);
  });
  return runProgram(program, argv, io);
}

/** Runs `nestjs-stan resume`: the service continues where it stopped. */
export function runResume(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addServiceFlags(createProgram('resume', 'Resumes a paused subject of a service.', io), io);
  onRun(program, async (subject: string, options: ServiceOptions) => {
    const { service, control } = options;
    const { warnings } = await withAdmin(options, io, (admin) => admin.resume({ subject, service, control }));
    printWarnings(io, warnings);
    printLine(io.stdout, `"${service}" resumes "${subject}"`);
  });
  return runProgram(program, argv, io);
}

function addServiceFlags(program: Command, io: CliIo): Command {
  return addConnectionFlags(
    program.argument('<subject>', 'the subject or pattern of the handler', toHandledSubject),
    io,
  )
    .requiredOption('--service <name>', 'a service, a group, or both, as in orders/receipts')
    .option('--control <channel>', "the service's control channel (default: <service>:control)", toSubject);
}
