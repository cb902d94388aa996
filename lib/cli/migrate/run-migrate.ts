import { setTimeout as delay } from 'node:timers/promises';
import type { Command } from 'commander';
import { InvalidArgumentError, Option } from 'commander';
import { InvalidOptionError } from '../../core/errors/options.js';
import { redactServerUrl } from '../../core/errors/redact.js';
import { JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import { describeWithAdvice } from '../../migrate/endpoints/copier-problems.js';
import { MigrationError } from '../../migrate/endpoints/migration.error.js';
import type { CliIo } from '../shared/cli-io.js';
import { interruptedBy, InterruptedError, isUserFacing, printMessage } from '../shared/cli-io.js';
import { parsePath } from '../../core/options/parse-settings.js';
import { readPath, readVariable } from '../../core/environment/environment.js';
import { parseSize } from '../shared/go-values.js';
import { addServerFlags, shownDefault } from '../shared/connection.js';
import { exitCodes, createProgram, onRun, runProgram } from '../shared/program.js';
import { runCopy } from './copy-command.js';
import { NextSteps } from './next-steps.js';
import { runFinish, runOpen } from './open-command.js';
import { runPlan } from './plan-command.js';
import type { BackFlags, ServiceFlags } from './service-command.js';
import { runBack, runService } from './service-command.js';
import { runStatus } from './status-command.js';
import { runVerify } from './verify-command.js';

/**
 * Runs `nestjs-stan migrate …` and resolves with the exit code; never rejects for a user error.
 * @param argv - the arguments after `migrate`
 */
export function runMigrate(argv: readonly string[], io: CliIo): Promise<number> {
  const program = createProgram(
    'migrate',
    'Migrates channels and services to JetStream while publishers keep running.',
    io,
  );
  const steps = new NextSteps();
  const add = <Args extends unknown[]>(
    name: string,
    description: string,
    work: (...args: Args) => Promise<unknown>,
  ): Command => {
    const command = addEndpointFlags(program.command(name).description(description), io);
    onRun(command, (...args: Args) => withNextStep(io, steps, () => work(...args)));
    return command;
  };
  add('plan', 'lists channels and services, and what cannot be migrated; read-only', (flags: Flags<typeof runPlan>) =>
    runPlan(flags, io, steps),
  )
    .option(...replicas)
    .option(...maxBytes);
  add(
    'copy',
    'copies every channel with its sequence numbers, and follows it until the migration ends',
    (flags: Flags<typeof runCopy>) => runCopy(flags, io, steps),
  )
    .option('--once', 'exit once every channel has caught up')
    .option(...replicas)
    .option(...maxBytes);
  add(
    'status',
    'shows the progress of channels and services; exit code 0 if all channels have caught up',
    (flags: Flags<typeof runStatus>) => runStatus(flags, io, steps),
  ).option('--wait', 'wait until all channels have caught up');
  addService(
    add(
      'service',
      'moves a stopped service to JetStream at its exact position',
      (name: string | undefined, flags: ServiceFlags) => runService(name, flags, io),
    ),
  );
  addService(
    add(
      'back',
      'moves a stopped service back to STAN; possible until "open"',
      (name: string | undefined, flags: BackFlags) => runBack(name, flags, io),
    ),
  )
    .option(
      '--accept-loss',
      "go back even if the channel's limits have dropped events on STAN that the service has not handled",
    )
    .option('--without-jetstream', 'JetStream is gone: resume on STAN where the move began, and repeat later events');
  add('open', 'lets publishers write to JetStream; new STAN events are forwarded', (flags: Flags<typeof runOpen>) =>
    runOpen(flags, io, steps),
  )
    .option('--channel <name>', 'only this channel')
    .option('--leave <client-id...>', 'non-durable subscribers that keep reading from STAN');
  add('finish', 'ends the migration once STAN is no longer used', (flags: Flags<typeof runFinish>) =>
    runFinish(flags, io, steps),
  ).option('--leave <client-id...>', 'clients that stay connected to STAN, and publish nothing');
  add(
    'verify',
    'compares every event on STAN with its copy, by sequence and content',
    (flags: Flags<typeof runVerify>) => runVerify(flags, io, steps),
  ).option('--deep', 'also compare the position of each service: its last event and its unacked count');
  steps.watch(program);
  return runProgram(program, argv, io);
}

/** Adds the argument and options that select a service. */
function addService(command: Command): Command {
  return command
    .argument('[service]', 'a service with all its groups, or one queue group or durable name')
    .option('--client-id <id>', 'the client id that durables without a group belong to')
    .option('--durable <name>', 'only this durable')
    .option('--channel <name>', 'only this channel');
}

/** The parsed options of a command without arguments. */
type Flags<Run extends (flags: never, io: CliIo, steps: NextSteps) => Promise<unknown>> = Parameters<Run>[0];

/** How long an interrupted command may take to close its connections. */
const endsWithinMs = 5_000;

/**
 * Runs a command and prints what to do next if it fails. An unmet precondition exits with 1 and names the step to take
 * first; after any other failure the completed work is kept.
 */
async function withNextStep(io: CliIo, steps: NextSteps, work: () => Promise<unknown>): Promise<unknown> {
  const overdue = io.untilStopped().then(async (signal) => {
    await delay(endsWithinMs);
    throw new InterruptedError(signal);
  });
  try {
    return await Promise.race([work(), overdue]);
  } catch (error) {
    if (error instanceof InterruptedError) {
      printMessage(io.stderr, `${error.message}; nothing is lost`);
      for (const line of steps.again()) printMessage(io.stderr, line);
      return interruptedBy(error.signal);
    }
    if (isUserFacing(error) && !(error instanceof InvalidOptionError)) {
      printMessage(io.stderr, `error: ${error instanceof JetStreamApiError ? describeFailure(error) : error.message}`);
      for (const line of steps.afterFailure()) printMessage(io.stderr, line);
      return exitCodes.failed;
    }
    if (!(error instanceof MigrationError)) throw error;
    printMessage(io.stderr, `error: ${error.message}`);
    if (error.next !== undefined) printMessage(io.stderr, `next: ${steps.after(error.next)}`);
    return exitCodes.found;
  }
}

/** A cluster that has lost a member does not respond until it has elected a leader. */
function describeFailure(error: JetStreamApiError): string {
  const advice =
    error.status === 503 && error.isTransient ? '; nothing is lost: run the command again once JetStream responds' : '';
  return `JetStream: ${describeWithAdvice(error)}${advice}`;
}

function addEndpointFlags(command: Command, io: CliIo): Command {
  const { env } = io;
  const to = readVariable(env, 'NATS_TO_URL');
  return addServerFlags(command, io)
    .addOption(
      new Option('--to <urls>', 'comma-separated URLs of the JetStream server (NATS_TO_URL)')
        .default(to, to && redactServerUrl(to))
        .makeOptionMandatory(),
    )
    .addOption(
      new Option('--to-creds <file>', 'credentials file for the JetStream server (NATS_TO_CREDS)')
        .argParser(parsePath)
        .default(readPath(env, 'NATS_TO_CREDS'), shownDefault),
    )
    .addOption(
      // Ignored, so that a script can pass the same flags to every command.
      new Option('--driver <name>').hideHelp(),
    )
    .option('--json', 'print JSON');
}

const replicas = [
  '--replicas <count>',
  'replicas of each new stream; 3 in a cluster, otherwise 1',
  toReplicas,
] as const;

const maxBytes = [
  '--max-bytes <size>',
  'max_bytes of each new stream, such as 2GB, for an account with max_bytes_required',
  toMaxBytes,
] as const;

function toMaxBytes(text: string): number {
  const bytes = parseSize(text) ?? 0;
  if (bytes === 0) throw new InvalidArgumentError('Expected a size such as 64MB or 2GB.');
  return bytes;
}

function toReplicas(text: string): number {
  if (!/^[135]$/.test(text)) throw new InvalidArgumentError('Expected 1, 3 or 5.');
  return Number(text);
}
