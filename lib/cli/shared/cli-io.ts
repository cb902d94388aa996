import { readFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { createInterface } from 'node:readline/promises';
import { ReadError } from '../../drivers/shared/read-events.js';
import { StanError } from '../../core/errors/base.js';
import { printable, printableLines } from '../../core/errors/printable.js';

/** What a command may touch of the process it runs in; a test gives its own. */
export interface CliIo {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Results, and nothing else: what a pipe gets. `columns` is the width of a terminal. */
  readonly stdout: NodeJS.WritableStream & { readonly columns?: number; readonly isTTY?: boolean };
  /** Errors, progress and remarks. */
  readonly stderr: NodeJS.WritableStream & { readonly isTTY?: boolean };
  /** The wall clock, for ages. */
  now(): Date;
  /** Resolves with the name of the signal that asks a command to stop which runs until then. */
  untilStopped(): Promise<string>;
  /** Resolves with what the person at the terminal answers, or with `undefined` if there is none, as in a script. */
  ask(question: string): Promise<string | undefined>;
}

export const processIo: CliIo = {
  env: process.env,
  stdout: process.stdout,
  stderr: process.stderr,
  now: () => new Date(),
  untilStopped: stopSignal,
  ask: promptUser,
};

async function promptUser(question: string): Promise<string | undefined> {
  if (!process.stdin.isTTY) return undefined;
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  // Ctrl-C and Ctrl-D close it, and leave the question open.
  const closed = new Promise<string>((resolve) => terminal.once('close', () => resolve('')));
  const reply = await Promise.race([terminal.question(question), closed]);
  terminal.close();
  return reply;
}

/** The command line cannot be understood; the message says what is wrong with it. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** A command cannot do what it was asked to do. It prints as one line, without a stack. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
}

/** A command was asked to stop before its end. */
export class InterruptedError extends Error {
  override readonly name = 'InterruptedError';

  constructor(
    /** The name of the signal. */
    readonly signal: string,
  ) {
    super(`interrupted by ${signal}`);
  }
}

/** What a shell sees of a program that a signal has ended. */
export const interruptedBy = (signal: string): number => 128 + constants.signals[signal as NodeJS.Signals];

/** Whether the message of an error says all that the person at the terminal needs; any other is a fault of this program. */
export function isUserFacing(error: unknown): error is Error {
  return error instanceof StanError || error instanceof CommandError || error instanceof ReadError;
}

/**
 * Writes a line, or several; names and payloads in it come from events, and none of their escape sequences may reach the
 * terminal.
 */
export function printLine(stream: NodeJS.WritableStream, text: string): void {
  stream.write(`${printableLines(text)}\n`);
}

/** Writes one line: what stands in a message of an error, or in a name, cannot begin another. */
export function printMessage(stream: NodeJS.WritableStream, text: string): void {
  stream.write(`${printable(text)}\n`);
}

/**
 * Resolves with the name of the signal that asks the process to stop, and then listens for none: a second one ends the
 * process the usual way.
 */
export function stopSignal(): Promise<string> {
  return new Promise((resolve) => {
    const stop = (signal: NodeJS.Signals) => {
      process.off('SIGINT', stop).off('SIGTERM', stop);
      resolve(signal);
    };
    process.on('SIGINT', stop).on('SIGTERM', stop);
  });
}

/** The version in this package's package.json: from the sources, from `dist` and from a bundle. */
export async function readVersion(): Promise<string> {
  for (const path of ['../../package.json', '../../../package.json', '../../../../package.json']) {
    const text = await readFile(new URL(path, import.meta.url), 'utf8').catch(() => undefined);
    const manifest = JSON.parse(text ?? '{}') as { readonly name?: string; readonly version?: string };
    if (manifest.name === 'nestjs-stan' && manifest.version !== undefined) return manifest.version;
  }
  return 'unknown';
}
