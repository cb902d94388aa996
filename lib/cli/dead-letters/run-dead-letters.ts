import { Option } from 'commander';
import type { Command } from 'commander';
import type { CliIo } from '../shared/cli-io.js';
import { addConnectionFlags } from '../shared/connection.js';
import { createProgram, onRun, repeatable, runProgram, toSequence, toSubject } from '../shared/program.js';
import type { AddOptions, ListOptions, ReplayOptions, SettleOptions, ShowOptions } from './dead-letters-actions.js';
import {
  addDeadLetters,
  dropDeadLetters,
  listDeadLetters,
  replayDeadLetters,
  showDeadLetter,
} from './dead-letters-actions.js';

/** The exit code on failure. Scripts rely on it. */
const failed = 1;

/**
 * Runs `nestjs-stan dead-letters …` and resolves with the exit code. Never rejects on a user error.
 * @param argv - the arguments after `dead-letters`
 */
export function runDeadLetters(argv: readonly string[], io: CliIo): Promise<number> {
  const program = createProgram('dead-letters', 'Lists, replays, drops and adds dead letters.', io);
  addReading(program, io);
  addSettling(program, io);
  addRequesting(program, io);
  return runProgram(program, argv, io, failed);
}

function addReading(program: Command, io: CliIo): void {
  const list = withConnection(program.command('list'), io)
    .description('list the open dead letters, oldest first, with age and cause')
    .option('--all', 'include replayed and dropped entries');
  onRun(list, (options: ListOptions) => listDeadLetters(options, io));
  const show = withConnection(program.command('show'), io)
    .description('show one dead letter with its payload and stack')
    .argument('<sequence>', 'its sequence in the list', toSequence)
    .option('--no-state', 'do not check whether it is still open; faster in a long queue');
  onRun(show, (sequence: number, options: ShowOptions) => showDeadLetter(sequence, options, io));
}

function addSettling(program: Command, io: CliIo): void {
  const replay = withSelection(withConnection(program.command('replay'), io))
    .description('send dead letters back to the handlers that failed')
    .option('--handler', 'replay only to the handler that failed; this is the default')
    .addOption(new Option('--to-subject', 'republish to the subject instead, for every service').conflicts('handler'))
    .option('--edit', 'open a single payload in $EDITOR first; the dead letter keeps the original')
    .option('--contract <file>', 'an AsyncAPI document, as JSON or YAML, that the edited payload must match');
  onRun(replay, (sequences: number[], options: ReplayOptions) => replayDeadLetters(sequences, options, io));
  const drop = withSelection(withConnection(program.command('drop'), io)).description(
    'mark dead letters as done without sending them',
  );
  onRun(drop, (sequences: number[], options: SettleOptions) => dropDeadLetters(sequences, options, io));
}

function addRequesting(program: Command, io: CliIo): void {
  const add = addConnectionFlags(program.command('add'), io)
    .description('ask a service to dead-letter an event; a running handler is aborted, but may still succeed')
    .argument('<subject>', 'the subject of the event', toSubject)
    .requiredOption('--service <name>', 'a service, a group, or both, as in orders/receipts')
    .requiredOption('--sequence <numbers>', 'the sequence of the event, or several joined by commas', collectSequences)
    .option('--control <channel>', "the service's control channel (default: <service>:control)", toSubject)
    .option('--json', 'print JSON');
  onRun(add, (subject: string, options: AddOptions) => addDeadLetters(subject, options, io));
}

function withConnection(command: Command, io: CliIo): Command {
  command
    .option('--service <name>', 'use all dead-letter queues of this service')
    .option('--subject <subject>', 'only this queue, such as orders:dead', toSubject);
  return addConnectionFlags(command, io).option('--json', 'print JSON');
}

function withSelection(command: Command): Command {
  return command
    .argument('[sequence...]', 'their sequences in the list', repeatable(toSequence))
    .option('--all', 'all open entries')
    .option('--from <sequence>', 'open entries from this sequence on', toSequence)
    .option('--to <sequence>', 'open entries up to this sequence', toSequence)
    .option('--again', 'include entries that were already replayed or dropped')
    .option('--dry-run', 'print what would be done, without doing it');
}

function collectSequences(text: string, previous: number[] | undefined): number[] {
  return [...(previous ?? []), ...text.split(',').map((part) => toSequence(part.trim()))];
}
