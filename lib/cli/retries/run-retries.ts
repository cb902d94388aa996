import type { Command } from 'commander';
import type { RetryRequest, StanAdmin } from '../../admin/index.js';
import { AdminError } from '../../core/errors/admin.js';
import { formatCount } from '../../core/util/format.js';
import { printWarnings, withAdmin } from '../shared/admin.js';
import type { CliIo } from '../shared/cli-io.js';
import { CommandError, interruptedBy, isUserFacing, printLine, printMessage, toMessage } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { addConnectionFlags } from '../shared/connection.js';
import { createProgram, onRun, repeatable, runProgram, toHandledSubject, toSequence } from '../shared/program.js';
import { listRetries } from './list-retries.js';

interface RetryFlags extends ConnectionFlags {
  readonly service?: string;
  readonly subject?: string;
  readonly key?: readonly string[];
  readonly all?: boolean;
  readonly limit?: number;
  readonly json?: boolean;
}

/** Runs `nestjs-stan retries`: lists the events that wait for their next attempt, or ends their wait. */
export function runRetries(argv: readonly string[], io: CliIo): Promise<number> {
  const program = createProgram('retries', 'Lists failed events that wait for a retry, or ends their wait.', io);
  const addCommand = (name: string, description: string): Command =>
    addConnectionFlags(program.command(name).description(description), io)
      .argument('[sequences...]', 'only these events', repeatable(toSequence))
      .option('--subject <subject>', 'only events of this subject', toHandledSubject)
      .option('--key <key>', 'only events with this perKey key (repeatable)', repeatable(String));

  const list = addCommand('list', 'list the failed events, each with its last error')
    .option('--service <name>', 'only this service or group')
    .option('--limit <count>', 'at most this many events', toSequence, 100)
    .option('--json', 'print JSON, of only the events in a backoff');
  onRun(list, (sequences: number[] | undefined, flags: RetryFlags) => {
    const query = { ...toFilter(sequences, flags), service: flags.service, limit: flags.limit };
    return withAdmin(flags, io, (admin) => listRetries(admin, query, flags.json === true, io));
  });

  const addAction = (name: string, description: string, method: 'retry' | 'deadLetter', outcome: string): void => {
    const command = addCommand(name, description)
      .requiredOption('--service <name>', 'a service, a group, or both, as in orders/receipts')
      .option('--all', 'all events of the service');
    onRun(command, async (sequences: number[] | undefined, flags: RetryFlags & { readonly service: string }) => {
      const request = { ...toFilter(sequences, flags), service: flags.service };
      if ((request.sequences ?? request.subject ?? request.keys) === undefined && flags.all !== true)
        throw new CommandError('select events by their sequences, --subject or --key, or add --all');
      return withInterruptibleAdmin(flags, io, async (admin) => {
        const { done, warnings, isServiceUnknown } = await admin.retries[method](request);
        if (isServiceUnknown === true) throw new CommandError(warnings.join('; '));
        printWarnings(io, warnings);
        printLine(io.stdout, `${formatCount(done, 'event')} ${outcome}`);
      });
    });
  };
  addAction('retry', 'retry events in a backoff now', 'retry', 'will be retried now');
  addAction(
    'dead-letter',
    'dead-letter events in a backoff, without another attempt',
    'deadLetter',
    'will be dead-lettered',
  );

  return runProgram(program, argv, io);
}

/** A signal closes the admin, which finishes the events that it has begun. Resolves with the signal's exit code, if any. */
async function withInterruptibleAdmin(
  flags: ConnectionFlags,
  io: CliIo,
  work: (admin: StanAdmin) => Promise<void>,
): Promise<number | undefined> {
  let exitCode: number | undefined;
  await withAdmin(flags, io, (admin) => {
    void io.untilStopped().then((signal) => {
      exitCode = interruptedBy(signal);
      // `withAdmin()` closes it too, and reports a failure.
      return admin.close().catch(() => undefined);
    });
    return work(admin);
  }).catch((error: unknown) => {
    if (exitCode === undefined || !isUserFacing(error)) throw error;
    printMessage(io.stderr, error instanceof AdminError ? `interrupted: ${toMessage(error)}` : 'interrupted');
  });
  return exitCode;
}

function toFilter(sequences: number[] | undefined, { subject, key: keys }: RetryFlags): Omit<RetryRequest, 'service'> {
  return { subject, keys, sequences: sequences?.length === 0 ? undefined : sequences };
}
