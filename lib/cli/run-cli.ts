import { nearestName } from '../core/errors/nearest-name.js';
import { assertSupportedNode } from '../core/environment/node-version.js';
import { InvalidOptionError, UnsupportedNodeError } from '../core/errors/options.js';
import { redactSecrets } from '../core/errors/redact.js';
import type { CliIo } from './shared/cli-io.js';
import { printLine, printMessage, readVersion } from './shared/cli-io.js';

/** Loads and runs the command named by the first argument, and resolves with the exit code. */
export async function runCli(words: readonly string[], io: CliIo): Promise<number> {
  // A script with CRLF line endings leaves a CR after the last argument, or as an extra argument.
  const [name, ...argv] = words.filter((word) => word !== '\r').map((word) => word.replace(/\r$/, ''));
  const command = commands.find((one) => one.name === name);
  try {
    assertSupportedNode();
    if (command !== undefined) return await command.run(argv, io);
  } catch (error) {
    // A command reads the environment while it declares its flags, before its own error handling begins.
    if (!(error instanceof InvalidOptionError || error instanceof UnsupportedNodeError)) throw error;
    printMessage(io.stderr, `error: ${error.message}`);
    return usageError;
  }
  const [topic] = argv;
  if (name === 'help' && topic !== undefined && !topic.startsWith('-')) return runCli([...argv, '--help'], io);
  switch (name) {
    case '--version':
    case '-V':
      printLine(io.stdout, await readVersion());
      return 0;
    case '--help':
    case '-h':
    case 'help':
      printLine(io.stdout, help());
      return 0;
    case undefined:
      printLine(io.stderr, help());
      return usageError;
    default:
      printMessage(io.stderr, `error: no command "${redactSecrets(name)}"${suggestionFor(name)}`);
      printLine(io.stderr, `\n${help()}`);
      return usageError;
  }
}

const usageError = 2;

function suggestionFor(name: string): string {
  const nearest = nearestName(
    name,
    commands.map((one) => one.name),
  );
  return nearest === undefined ? '' : `; did you mean "${nearest}"?`;
}

interface CliCommand {
  readonly name: string;
  /** Completes "nestjs-stan name …" in the help. */
  readonly help: string;
  /** Loads the command and runs it. */
  readonly run: (argv: readonly string[], io: CliIo) => Promise<number>;
}

const commands: readonly CliCommand[] = [
  {
    name: 'server',
    help: 'run a STAN server for development and tests',
    run: async (argv, io) => (await import('./server/run-server.js')).runServer(argv, io),
  },
  {
    name: 'emit',
    help: 'publish an event',
    run: async (argv, io) => (await import('./emit/run-emit.js')).runEmit(argv, io),
  },
  {
    name: 'lag',
    help: 'how far each service is behind',
    run: async (argv, io) => (await import('./lag.js')).runLag(argv, io),
  },
  {
    name: 'channels',
    help: 'the channels, their sizes and their services',
    run: async (argv, io) => (await import('./channels.js')).runChannels(argv, io),
  },
  {
    name: 'peek',
    help: 'the last events of a channel',
    run: async (argv, io) => (await import('./peek.js')).runPeek(argv, io),
  },
  {
    name: 'tail',
    help: 'the events of a channel as they arrive',
    run: async (argv, io) => (await import('./tail.js')).runTail(argv, io),
  },
  {
    name: 'find',
    help: 'an event and its state at each service',
    run: async (argv, io) => (await import('./find/run-find.js')).runFind(argv, io),
  },
  {
    name: 'exporter',
    help: 'lag and server metrics for Prometheus and KEDA',
    run: async (argv, io) => (await import('./exporter/run-exporter.js')).runExporter(argv, io),
  },
  {
    name: 'doctor',
    help: 'current and imminent problems, each with a remedy',
    run: async (argv, io) => (await import('./doctor/run-doctor.js')).runDoctor(argv, io),
  },
  {
    name: 'dashboard',
    help: 'a web page with findings, dead letters and waiting events',
    run: async (argv, io) => (await import('./dashboard.js')).runDashboard(argv, io),
  },
  {
    name: 'pause',
    help: 'stop a service from handling a subject',
    run: async (argv, io) => (await import('./pause.js')).runPause(argv, io),
  },
  {
    name: 'resume',
    help: 'resume a paused subject',
    run: async (argv, io) => (await import('./pause.js')).runResume(argv, io),
  },
  {
    name: 'paused',
    help: 'what is paused, by whom and until when',
    run: async (argv, io) => (await import('./paused.js')).runPaused(argv, io),
  },
  {
    name: 'retries',
    help: 'failed events that wait for a retry: list, retry, dead-letter',
    run: async (argv, io) => (await import('./retries/run-retries.js')).runRetries(argv, io),
  },
  {
    name: 'schedules',
    help: 'list the @StanCron jobs and outbox schedules, run one now, or cancel some',
    run: async (argv, io) => (await import('./schedules.js')).runSchedules(argv, io),
  },
  {
    name: 'forget',
    help: 'remove the durables of a stopped service',
    run: async (argv, io) => (await import('./forget.js')).runForget(argv, io),
  },
  {
    name: 'dead-letters',
    help: 'list, show, replay, drop or add dead letters',
    run: async (argv, io) => (await import('./dead-letters/run-dead-letters.js')).runDeadLetters(argv, io),
  },
  {
    name: 'outbox',
    help: 'list, retry or discard the events in an outbox',
    run: async (argv, io) => (await import('./outbox.js')).runOutbox(argv, io),
  },
  {
    name: 'migrate',
    help: 'move channels and services to JetStream, without stopping publishers',
    run: async (argv, io) => (await import('./migrate/run-migrate.js')).runMigrate(argv, io),
  },
  {
    name: 'asyncapi',
    help: "write the document of an app's events, and compare two",
    run: async (argv, io) => (await import('./asyncapi/run-asyncapi.js')).runAsyncApi(argv, io),
  },
];

function help(): string {
  const width = Math.max(...commands.map(({ name }) => name.length));
  return `Usage: nestjs-stan <command> [options]

Commands:
${commands.map((one) => `  ${one.name.padEnd(width)}  ${one.help}`).join('\n')}

Run nestjs-stan <command> --help for the options of a command.`;
}
