import { Command, CommanderError, InvalidArgumentError } from 'commander';
import { errorText } from '../../core/errors/describe.js';
import { InvalidOptionError, InvalidSubjectError } from '../../core/errors/options.js';
import { printableLines } from '../../core/errors/printable.js';
import { maxTimerMs } from '../../core/options/rules.js';
import { assertSubject, handledSubjectProblem } from '../../core/options/subscription.js';
import type { CliIo } from './cli-io.js';
import { isUserFacing, printMessage, UsageError } from './cli-io.js';
import { parseCount, parseDuration } from './go-values.js';

/**
 * How every command ends: there was nothing to find, it found what it was asked to look for, or it could not do its work
 * (wrong use, or a server that is not reachable).
 */
export const exitCodes = { fine: 0, found: 1, failed: 2 } as const;

const outcomes = new WeakMap<Command, number>();

/**
 * A command, or a group of them (`program.command('name')`), that prints to `io` and never ends the process.
 * @param name - as it is typed, without `nestjs-stan`
 */
export function createProgram(name: string, description: string, io: CliIo): Command {
  return new Command(`nestjs-stan ${name}`)
    .description(description)
    .exitOverride()
    .showSuggestionAfterError()
    .configureOutput({
      writeOut: (text) => io.stdout.write(text),
      writeErr: (text) => io.stderr.write(printableLines(text)),
      getOutHelpWidth: () => io.stdout.columns ?? 80,
      getErrHelpWidth: () => 80,
    });
}

/**
 * Sets what a command does: `work` gets its arguments, then its options, and resolves with the exit code, or with nothing if
 * all is fine.
 */
export function onRun<Args extends unknown[]>(command: Command, work: (...args: Args) => Promise<unknown>): void {
  command.action(async (...args) => {
    const code = await work(...(args as unknown as Args));
    if (typeof code === 'number') outcomes.set(getRoot(command), code);
  });
}

/**
 * Reads the command line, runs the command that it names and resolves with the exit code; never rejects for what a person
 * can cause.
 * @param argv - what follows the program's name on the command line
 * @param failed - the code for wrong use and for a command that could not do its work; `dead-letters` has had 1 from its
 * first release on, but for a command that it does not know
 */
export async function runProgram(
  program: Command,
  argv: readonly string[],
  io: CliIo,
  failed: number = exitCodes.failed,
): Promise<number> {
  try {
    await program.parseAsync(argv, { from: 'user' });
    return outcomes.get(program) ?? exitCodes.fine;
  } catch (error) {
    // Commander has printed its own already: usage errors, and help, which is no error.
    if (error instanceof CommanderError) {
      if (error.code === 'commander.unknownCommand') return exitCodes.failed;
      if (/unknown option '-[^-]/.test(error.message))
        printMessage(io.stderr, 'a name that begins with "-" comes last, behind "--"');
      return error.exitCode === 0 ? exitCodes.fine : failed;
    }
    const isUsage = error instanceof InvalidOptionError || error instanceof UsageError;
    if (!isUsage && !isUserFacing(error)) throw error;
    printMessage(io.stderr, `error: ${error.message}`);
    return failed;
  }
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
  if (sequence < 1) throw new InvalidArgumentError('These numbers begin at 1.');
  return sequence;
}

/** For the flags that have taken whole milliseconds from the first release on; a unit says otherwise, as in `10s`. */
export function toMilliseconds(text: string): number {
  const ms = parseCount(text) ?? parseDuration(text);
  if (ms === undefined || ms < 1 || ms > maxTimerMs)
    throw new InvalidArgumentError(
      `Expected whole milliseconds from 1 on, to ${maxTimerMs}, or a duration such as 10s.`,
    );
  return Math.round(ms);
}

/** Some three hundred years: no moment that is further away can be written down. */
const maxDurationMs = 1e13;

/** A duration as people type it, in milliseconds; a bare number is seconds. */
export function toDuration(text: string): number {
  const seconds = parseCount(text);
  const ms = Math.round(seconds === undefined ? (parseDuration(text) ?? 0) : seconds * 1_000);
  if (ms < 1 || ms > maxDurationMs) throw new InvalidArgumentError('Expected a duration such as 30s, 5m, 1h30m or 2d.');
  return ms;
}

/** A duration that is waited for. A timer that is set for longer is over at once. */
export function toInterval(text: string): number {
  const ms = toDuration(text);
  if (ms > maxTimerMs) throw new InvalidArgumentError('Expected 24 days at most.');
  return ms;
}

/** What a service reads: a subject, or on JetStream a pattern. */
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
