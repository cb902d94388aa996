import { readFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { createInterface } from 'node:readline/promises';
import { describeBrokerFailure, isBrokerFailure } from '../../admin/shared/failures.js';
import { AdminError } from '../../core/errors/admin.js';
import { StanError } from '../../core/errors/base.js';
import { connectAdvice } from '../../core/errors/connection.js';
import { printable, printableLines } from '../../core/errors/printable.js';

/** A command's access to its process; tests pass a fake. */
export interface CliIo {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Results only, so that they can be piped. `columns` is the terminal width. */
  readonly stdout: NodeJS.WritableStream & { readonly columns?: number; readonly isTTY?: boolean };
  /** Errors, progress and warnings. */
  readonly stderr: NodeJS.WritableStream & { readonly isTTY?: boolean };
  openStdin(): AsyncIterable<Buffer> & { readonly isTTY?: boolean };
  /** The wall clock, for ages. */
  now(): Date;
  /** Resolves with the signal name when the process is asked to stop. */
  untilStopped(): Promise<string>;
  /** Prompts the user. Resolves with `undefined` if stdin is not a terminal. */
  ask(question: string): Promise<string | undefined>;
}

export const processIo: CliIo = {
  env: process.env,
  stdout: process.stdout,
  stderr: process.stderr,
  openStdin: () => process.stdin,
  now: () => new Date(),
  untilStopped: stopSignal,
  ask: promptUser,
};

async function promptUser(question: string): Promise<string | undefined> {
  if (!process.stdin.isTTY) return undefined;
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  // Ctrl-C and Ctrl-D close the interface without settling `question()`.
  const closed = new Promise<string>((resolve) => terminal.once('close', () => resolve('')));
  const reply = await Promise.race([terminal.question(question), closed]);
  terminal.close();
  return reply;
}

/** The command line is invalid. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** A command failed. Printed as one line, without a stack. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
}

/** A signal interrupted a command. */
export class InterruptedError extends Error {
  override readonly name = 'InterruptedError';

  constructor(
    /** The name of the signal. */
    readonly signal: string,
  ) {
    super(`interrupted by ${signal}`);
  }
}

/** The exit code that a shell reports for a process killed by this signal. */
export const interruptedBy = (signal: string): number => 128 + constants.signals[signal as NodeJS.Signals];

/** Whether the error's message is all that the user needs. Any other error is a bug and is printed with its stack. */
export function isUserFacing(error: unknown): error is Error {
  return error instanceof StanError || error instanceof CommandError || isBrokerFailure(error);
}

/** The message of an error, with flags where that of `StanAdmin` names parameters. */
export function toMessage(error: Error): string {
  const message = error instanceof AdminError ? error.commandMessage : describeBrokerFailure(error);
  return message.replaceAll(connectAdvice, '');
}

/** Writes one or more lines. Names and payloads come from events, so terminal escape sequences are escaped. */
export function printLine(stream: NodeJS.WritableStream, text: string): void {
  stream.write(`${printableLines(text)}\n`);
}

/** Writes exactly one line: line breaks in an error message or a name are escaped. */
export function printMessage(stream: NodeJS.WritableStream, text: string): void {
  stream.write(`${printable(text)}\n`);
}

/** `npx` forwards the signal that the terminal has already sent to its child, so one Ctrl-C can arrive twice. */
const repeatedSignalMs = 500;

/** SIGHUP arrives when the terminal closes, as when an SSH session is lost. */
export const stopSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** The first stop signal that a command has handled. */
export let receivedSignal: NodeJS.Signals | undefined;

/** Resolves with the name of the first stop signal. A later one kills the process, unless it follows at once. */
export function stopSignal(): Promise<string> {
  return new Promise((resolve) => {
    const stop = (signal: NodeJS.Signals) => {
      receivedSignal ??= signal;
      setTimeout(() => stopSignals.forEach((name) => process.off(name, stop)), repeatedSignalMs).unref();
      resolve(signal);
    };
    for (const name of stopSignals) process.on(name, stop);
  });
}

/** Reads this package's version, whether it runs from source, from `dist` or from a bundle. */
export async function readVersion(): Promise<string> {
  for (const path of ['../../package.json', '../../../package.json', '../../../../package.json']) {
    const text = await readFile(new URL(path, import.meta.url), 'utf8').catch(() => undefined);
    const manifest = JSON.parse(text ?? '{}') as { readonly name?: string; readonly version?: string };
    if (manifest.name === 'nestjs-stan' && manifest.version !== undefined) return manifest.version;
  }
  return 'unknown';
}

/** @throws CommandError unless the user agrees */
export async function askToConfirm(io: CliIo, question: string): Promise<void> {
  const reply = await io.ask(`${question} [y/N] `);
  if (reply === undefined)
    throw new CommandError('cannot ask for confirmation without a terminal: add --yes; nothing was changed');
  if (!/^y(es)?$/i.test(reply.trim())) throw new CommandError('nothing was changed');
}
