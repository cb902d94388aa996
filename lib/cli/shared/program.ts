import { Command, CommanderError, InvalidArgumentError } from 'commander';
import { errorText } from '../../core/errors/describe.js';
import { InvalidOptionError, InvalidSubjectError } from '../../core/errors/options.js';
import { printableLines } from '../../core/errors/printable.js';
import { redactSecrets } from '../../core/errors/redact.js';
import { maxDurationMs, maxTimerMs } from '../../core/options/bounds.js';
import { parseDuration } from '../../core/options/durations.js';
import { parseText } from '../../core/options/parse-settings.js';
import { assertSubject, handledSubjectProblem } from '../../core/options/subscription.js';
import type { CliIo } from './cli-io.js';
import { isUserFacing, printMessage, toMessage, UsageError } from './cli-io.js';
import { parseCount } from './go-values.js';
import { formatExamples, helpLayout } from './help.js';

/**
 * The exit codes of all commands: success; the command found a problem that it checks for; the command could not run
 * (usage error or unreachable server).
 */
export const exitCodes = { fine: 0, found: 1, failed: 2 } as const;

const outcomes = new WeakMap<Command, number>();

/**
 * Creates a Commander program that prints to `io` and never exits the process.
 * @param name - the command name, without `nestjs-stan`
 */
export function createProgram(name: string, description: string, io: CliIo): Command {
  return new Command(`nestjs-stan ${name}`)
    .description(description)
    .exitOverride()
    .showSuggestionAfterError()
    .configureHelp(helpLayout)
    .addHelpText('afterAll', ({ command }) => formatExamples(command))
    .configureOutput({
      writeOut: (text) => io.stdout.write(text),
      writeErr: (text) => io.stderr.write(printableLines(text)),
      outputError: (text, write) => write(redactUsageError(text)),
      getOutHelpWidth: () => io.stdout.columns ?? 80,
      getErrHelpWidth: () => 80,
    });
}

/** Commander quotes the offending argument. An excess one, or that of an unknown option, may be anything, so it is always hidden. */
function redactUsageError(text: string): string {
  return text
    .replace(/^(error: too many arguments.*? but got \d+): .*/s, '$1.\n')
    .replace(/(unknown option '[^=']*=).*'/s, "$1***'")
    .replace(
      /(?<=(?:argument|value|unknown option|unknown command) ').*(?=' is invalid|'(?:\n\(Did you mean.*)?\n$)/s,
      redactSecrets,
    );
}

/**
 * Sets a command's action. `work` receives the arguments, then the options, and resolves with an exit code or with
 * nothing for success.
 */
export function onRun<Args extends unknown[]>(command: Command, work: (...args: Args) => Promise<unknown>): void {
  command.action(async (...args) => {
    const code = await work(...(args as unknown as Args));
    if (typeof code === 'number') outcomes.set(getRoot(command), code);
  });
}

/**
 * Parses the command line, runs the command and resolves with the exit code; never rejects for a user error.
 * @param argv - the arguments after the program name
 * @param failed - the exit code for usage errors and failures. `dead-letters` uses 1, except for an unknown subcommand
 */
export async function runProgram(
  program: Command,
  argv: readonly string[],
  io: CliIo,
  failed: number = exitCodes.failed,
): Promise<number> {
  warnOfRepeatedFilters(argv, io);
  try {
    await program.parseAsync(argv, { from: 'user' });
    return outcomes.get(program) ?? exitCodes.fine;
  } catch (error) {
    // Commander has already printed the usage error, or the help.
    if (error instanceof CommanderError) {
      if (error.code === 'commander.unknownCommand') return exitCodes.failed;
      if (/unknown option '-[^-]/.test(error.message))
        printMessage(io.stderr, 'a name that begins with "-" must come last, after "--"');
      return error.exitCode === 0 ? exitCodes.fine : failed;
    }
    const isUsage = error instanceof InvalidOptionError || error instanceof UsageError;
    if (!isUsage && !isUserFacing(error)) throw error;
    printMessage(io.stderr, `error: ${toMessage(error)}`);
    return failed;
  }
}

/** The last value wins, so that a script can override an alias. Somebody who meant both must not miss that. */
function warnOfRepeatedFilters(argv: readonly string[], io: CliIo): void {
  for (const flag of ['--service', '--subject', '--channel', '--durable'])
    if (argv.filter((word) => word === flag || word.startsWith(`${flag}=`)).length > 1)
      printMessage(io.stderr, `warning: only the last ${flag} counts; run the command once for each`);
}

function getRoot(command: Command): Command {
  return command.parent === null ? command : getRoot(command.parent);
}

export function toCount(text: string): number {
  const count = parseCount(text);
  if (count === undefined) throw new InvalidArgumentError('Expected a whole number.');
  return count;
}

export function toSequence(text: string): number {
  const sequence = toCount(text);
  if (sequence < 1) throw new InvalidArgumentError('Expected a whole number, 1 or more.');
  return sequence;
}

/** Parses a flag whose bare number means milliseconds; a duration with a unit, such as `10s`, works too. */
export function toMilliseconds(text: string): number {
  const ms = parseDuration(text, 1);
  if (ms === undefined || ms < 1 || ms > maxTimerMs)
    throw new InvalidArgumentError(`Expected milliseconds from 1 to ${maxTimerMs}, or a duration such as 10s.`);
  return Math.round(ms);
}

/** Parses a duration into milliseconds; a bare number means seconds. */
export function toDuration(text: string): number {
  const ms = Math.round(parseDuration(text, 1_000) ?? 0);
  if (ms < 1 || ms > maxDurationMs) throw new InvalidArgumentError('Expected a duration such as 30s, 5m, 1h30m or 2d.');
  return ms;
}

/** Parses a duration for a timer. Node fires a timer above 2³¹−1 ms immediately. */
export function toInterval(text: string): number {
  const ms = toDuration(text);
  if (ms > maxTimerMs) throw new InvalidArgumentError('Expected 24 days at most.');
  return ms;
}

/** Parses a subject or, for JetStream, a wildcard pattern. */
export function toHandledSubject(text: string): string {
  const problem = handledSubjectProblem(text, true);
  if (problem !== undefined) throw new InvalidArgumentError(new InvalidSubjectError(text, problem).message);
  return text;
}

export function toSubject(text: string): string {
  try {
    assertSubject(text);
  } catch (error) {
    throw new InvalidArgumentError(errorText(error));
  }
  return text;
}

/** Makes the parser of a flag that can be repeated, or of a variadic argument. Commander passes it the earlier values. */
export function repeatable<Value>(
  parse: (text: string) => Value,
): (text: string, earlier?: readonly Value[]) => Value[] {
  return (text, earlier = []) => [...earlier, parse(text)];
}

/** For `command.option()`, after `--database`. */
export const schemaFlag = [
  '--schema <name>',
  'the schema of its tables, or the prefix of its collections',
  parseText,
  'nestjs_stan',
] as const;
