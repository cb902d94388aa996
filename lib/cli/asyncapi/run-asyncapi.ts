import { writeFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { NestFactory } from '@nestjs/core';
import { errorText } from '../../core/errors/describe.js';
import { describeApp } from '../../asyncapi/create-document.js';
import type { AsyncApiDocument } from '../../asyncapi/create-document.js';
import { findBreakingChanges } from '../../asyncapi/find-breaking-changes.js';
import { AsyncApiError } from '../../core/errors/stores-and-tools.js';
import { isClass } from '../../core/payload/checkers.js';
import { failedTo, readDocument } from '../shared/asyncapi-document.js';
import { acceptConnectionFlags } from '../shared/connection.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine, printMessage } from '../shared/cli-io.js';
import { exitCodes, createProgram, onRun, runProgram } from '../shared/program.js';

/**
 * Runs `nestjs-stan asyncapi …` and resolves with the exit code. Never rejects on a user error.
 * @param argv - the arguments after `asyncapi`
 */
export async function runAsyncApi(argv: readonly string[], io: CliIo): Promise<number> {
  const description =
    "Writes the AsyncAPI document of an app's events, and finds breaking changes between two documents.";
  const program = createProgram('asyncapi', description, io);
  const printCommand = program
    .command('print')
    .description(
      "writes the AsyncAPI 3.0.0 document of an app's events; does not start the app, unless the file does that " +
        'when it is imported',
    )
    .argument('<file.js>', "the file that exports the app's module, or a function that returns it")
    .option('--export <name>', 'which export of the file (default: the only one, or AppModule)')
    .option('--title <text>', "title of the document (default: the export's name)")
    .option('--version <text>', 'version of the document', '1.0.0')
    .option('--out <file>', 'write to a file instead of standard output')
    .option('--strict', 'exit with 1 if a payload or a handler is not described');
  onRun(printCommand, (file: string, options: PrintOptions) => print(file, options, io));
  const checkCommand = program
    .command('check')
    .description(
      'compares two AsyncAPI 3 documents, as JSON or YAML: what was accepted must still be accepted, and what is sent must ' +
        'still match what was sent',
    )
    .argument('<old>', 'the older document')
    .argument('<new>', 'the newer document');
  onRun(checkCommand, (older: string, newer: string) => check(older, newer, io));
  const codes = 'Exit codes: 0 success; 1 a breaking change, or --strict failed; 2 wrong usage or an unreadable file.';
  program.addHelpText('after', `\n${codes}`);
  program.commands.forEach(acceptConnectionFlags);
  return runProgram(program, argv, io);
}

interface PrintOptions {
  readonly export?: string;
  readonly title?: string;
  readonly version: string;
  readonly out?: string;
  readonly strict?: boolean;
}

async function print(file: string, options: PrintOptions, io: CliIo): Promise<number> {
  const { name, module } = await loadModule(file, options.export);
  const { document, open, unreadClients } = await describeModule(module, {
    title: options.title ?? name,
    version: options.version,
  });
  const text = `${JSON.stringify(document, undefined, 2)}\n`;
  if (options.out === undefined) io.stdout.write(text);
  else await writeFile(options.out, text).catch(failedTo(`write ${options.out}`));
  if (Object.keys(document.operations).length === 0)
    printMessage(
      io.stderr,
      `"${name}" of ${file} handles and emits no events; name the module of the app with --export`,
    );
  for (const { subject, reason } of open) printMessage(io.stderr, `"${subject}" is not described: ${reason}`);
  if (unreadClients > 0)
    printMessage(
      io.stderr,
      'this command does not run the factories of forRootAsync() and registerAsync(); if one returns a contract, move ' +
        '"contract" next to useFactory, useClass or useExisting, or the events that it publishes are not described; ' +
        'the same applies to "requests"',
    );
  return options.strict === true && open.length > 0 ? exitCodes.found : exitCodes.fine;
}

async function describeModule(
  module: unknown,
  info: AsyncApiDocument['info'],
): Promise<Awaited<ReturnType<typeof describeApp>>> {
  try {
    const app = await NestFactory.createApplicationContext(module as never, {
      preview: true,
      logger: false,
      abortOnError: false,
    });
    return await describeApp(app, { info });
  } catch (error) {
    return failedTo('describe the module')(error);
  }
}

async function loadModule(file: string, wanted: string | undefined): Promise<{ name: string; module: unknown }> {
  const exported = await import(pathToFileURL(resolve(file)).href).then(
    (loaded: Record<string, unknown>) => loaded,
    (cause: unknown) => {
      throw new AsyncApiError(`${file} cannot be loaded: ${errorText(cause)}`, {
        cause,
      });
    },
  );
  const names = Object.keys(exported);
  const name = wanted ?? (names.includes('AppModule') ? 'AppModule' : names.length === 1 ? names[0] : undefined);
  const found = name === undefined ? undefined : exported[name];
  if (name === undefined || found === undefined)
    throw new AsyncApiError(
      `${file} has no export ${wanted ?? 'AppModule'}; it exports ${names.join(', ') || 'nothing'}: name one with --export`,
    );
  const isPlainFunction = typeof found === 'function' && !isClass(found);
  return { name, module: isPlainFunction ? await (found as () => unknown)() : found };
}

async function check(older: string, newer: string, io: CliIo): Promise<number> {
  const changes = findBreakingChanges(await readDocument(older), await readDocument(newer));
  for (const { subject, action, isReply, errorCode, path, reason, isNotice } of changes) {
    const part = errorCode === undefined ? 'reply' : `error ${errorCode}`;
    const where = `${action} "${subject}"${isReply === true ? ` (${part})` : ''}${path === '' ? '' : ` ${path}`}`;
    printMessage(io.stdout, `${isNotice ? 'notice' : 'breaking'}: ${where}: ${reason}`);
  }
  if (changes.length === 0) printLine(io.stdout, 'nothing breaks');
  return changes.some(({ isNotice }) => !isNotice) ? exitCodes.found : exitCodes.fine;
}
