import { parseText } from '../../core/options/parse-settings.js';
import type { CliIo } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { addConnectionFlags, typedFlags } from '../shared/connection.js';
import { printJson, printJsonLine } from '../shared/output.js';
import { exitCodes, createProgram, onRun, runProgram, toInterval } from '../shared/program.js';
import { watch } from '../shared/watch.js';
import { Option } from 'commander';
import { takeSnapshot } from './snapshot.js';
import { examineOutbox } from './outbox.js';
import { printFindings } from './print-findings.js';
import { examine } from './rules.js';
import type { Finding } from './finding.js';

interface DoctorOptions extends ConnectionFlags {
  readonly database?: string;
  readonly schema: string;
  readonly watch?: number;
  readonly json?: boolean;
  /** `warn` is an alias of `warning`. */
  readonly failOn: 'warn' | 'warning' | 'error';
}

/** Runs `nestjs-stan doctor`: reports current and imminent problems, each with a remedy. */
export function runDoctor(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(
    createProgram('doctor', 'Reports problems on the server, each with a remedy.', io),
    io,
  )
    .option('--database <url>', 'also check the outbox in this Postgres or MongoDB database', parseText)
    .option('--schema <name>', 'the schema of its tables, or the prefix of its collections', parseText, 'nestjs_stan')
    .option('--watch <duration>', 'repeat at this interval, such as 30s', toInterval)
    .option('--json', 'print JSON; with --watch, one line per refresh')
    .addOption(
      new Option('--fail-on <severity>', 'exit with 1 at this severity or above')
        .choices(['warn', 'warning', 'error'])
        .default('warn'),
    );
  onRun(program, (options: DoctorOptions, command: typeof program) =>
    watch(io, options.watch, async () => {
      const ofBroker = examine({ ...(await takeSnapshot(options, io)), typedFlags: typedFlags(command) });
      const findings = [...(await examineOutbox(options, io)), ...ofBroker];
      show(findings, options, io);
      const isBad = findings.some(
        ({ severity }) => severity === 'error' || (severity === 'warning' && options.failOn !== 'error'),
      );
      return isBad ? exitCodes.found : exitCodes.fine;
    }),
  );
  return runProgram(program, argv, io);
}

function show(findings: readonly Finding[], { json, watch: everyMs }: DoctorOptions, io: CliIo): void {
  if (json === true) {
    (everyMs === undefined ? printJson : printJsonLine)(io, findings);
    return;
  }
  printFindings(findings, io);
}
