import { parseText } from '../../core/options/parse-settings.js';
import type { CliIo } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { addConnectionFlags, typedFlags } from '../shared/connection.js';
import { printJson, printJsonLine } from '../shared/output.js';
import { createProgram, exitCodes, onRun, runProgram, schemaFlag, toInterval } from '../shared/program.js';
import { watch } from '../shared/watch.js';
import { Option } from 'commander';
import type { Finding, StanAdmin } from '../../admin/index.js';
import { formatShellOption } from '../../core/errors/shell-command.js';
import { formatGroup } from '../../core/util/format.js';
import { printUnavailable, withAdmin } from '../shared/admin.js';
import { CommandError, printMessage } from '../shared/cli-io.js';
import { describeMissingOutbox } from '../shared/database.js';

interface DoctorOptions extends ConnectionFlags {
  readonly database?: string;
  readonly schema: string;
  readonly watch?: number;
  readonly json?: boolean;
  readonly failOn: 'warning' | 'error';
}

/** Runs `nestjs-stan doctor`: reports current and imminent problems, each with a remedy. */
export function runDoctor(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(
    createProgram('doctor', 'Reports problems on the server, each with a remedy.', io),
    io,
  )
    .option(
      '--database <url>',
      'also check the outbox and parked events in this Postgres or MongoDB database',
      parseText,
    )
    .option(...schemaFlag)
    .option('--watch <duration>', 'repeat at this interval, such as 30s', toInterval)
    .option('--json', 'print JSON; with --watch, one line per refresh')
    .addOption(
      new Option('--fail-on <severity>', 'exit with 1 at this severity or above')
        .choices(['warning', 'error'])
        .default('warning'),
    );
  onRun(program, (options: DoctorOptions, command: typeof program) =>
    withAdmin(options, io, (admin) => watch(io, options.watch, () => check(admin, options, typedFlags(command), io))),
  );
  return runProgram(program, argv, io);
}

/** The default ack wait, and some time for the handler to crash. */
const crashObservationMs = 45_000;

async function check(admin: StanAdmin, options: DoctorOptions, commandFlags: string[], io: CliIo): Promise<number> {
  const { database, schema, failOn } = options;
  // The URL is left out because it may contain a password.
  const databaseFlags = ['--database URL', formatShellOption('schema', schema)];
  const observeMs = options.watch === undefined ? crashObservationMs : 0;
  const { findings, waiting, unavailable } = await admin.overview({
    withOldest: false,
    observeMs,
    commandFlags,
    databaseFlags,
  });
  // A stream that is down is a finding, and so is a server whose dead letters are not counted because it is passive.
  const isPassive = findings.some(({ rule }) => rule === 'not-the-leader' || rule === 'standby');
  const [failure, ...others] = unavailable.filter(
    ({ source }) => source !== 'stream' && !(isPassive && source === 'dead-letters'),
  );
  if (failure?.source === 'broker' && others.length + findings.length === 0) throw new CommandError(failure.message);
  const isIncomplete = printUnavailable(io, failure === undefined ? [] : [failure, ...others]);
  if (database !== undefined && waiting.outbox === undefined && unavailable.every(({ source }) => source !== 'store'))
    printMessage(io.stderr, describeMissingOutbox(schema));
  if (!isIncomplete || findings.length > 0) show(findings, options, io);
  if (isIncomplete) return exitCodes.failed;
  const isBad = findings.some(({ severity }) => severity === 'error' || (severity === 'warning' && failOn !== 'error'));
  return isBad ? exitCodes.found : exitCodes.fine;
}

function show(findings: readonly Finding[], { json, watch: everyMs }: DoctorOptions, io: CliIo): void {
  if (json === true) {
    (everyMs === undefined ? printJson : printJsonLine)(io, findings);
    return;
  }
  printFindings(findings, io);
}

/** Prints findings as text. A rule with many findings shows only its worst, so that other rules stay visible. */
export function printFindings(findings: readonly Finding[], io: Pick<CliIo, 'stdout'>): void {
  for (const name of new Set(findings.map(({ rule }) => rule))) {
    const found = findings.filter(({ rule }) => rule === name);
    if (found.length > maxPerRule) printWorst(name, found, io);
    else for (const finding of found) printFinding(finding, io);
  }
  if (findings.length === 0) printMessage(io.stdout, 'nothing found');
}

const maxPerRule = 5;
const worstShown = 3;
const indent = ' '.repeat(9);

function printWorst(rule: string, found: readonly Finding[], io: Pick<CliIo, 'stdout'>): void {
  const [worst, ...others] = found.slice(0, worstShown);
  if (worst === undefined) return;
  printFinding(worst, io);
  for (const other of others) printMessage(io.stdout, `${indent}${describe(other)}`);
  printMessage(io.stdout, `${indent}and ${found.length - worstShown} more of the rule "${rule}": see --json`);
}

function printFinding(finding: Finding, io: Pick<CliIo, 'stdout'>): void {
  printMessage(io.stdout, `${finding.severity.padEnd(indent.length)}${describe(finding)}`);
  printMessage(io.stdout, `${indent}${finding.remedy}`);
}

function describe({ subject, service, owner, finding }: Finding): string {
  const about = [subject, service === undefined ? undefined : formatGroup({ service, owner })]
    .filter((name) => name !== undefined)
    .join(', ');
  return about === '' ? finding : `${about}: ${finding}`;
}
