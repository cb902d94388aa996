import type { Driver } from '../../core/driver/driver.js';
import { formatShellCommand } from '../../core/errors/shell-command.js';
import { encodeHeaders, toHeaders } from '../../core/payload/headers.js';
import { formatCount, formatNumber } from '../../core/util/format.js';
import { toStreamName } from '../../drivers/jetstream/streams/jetstream-streams.js';
import type { CliIo } from '../shared/cli-io.js';
import { interruptedBy, InterruptedError, printMessage, toMessage, UsageError } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { addConnectionFlags, withChannels } from '../shared/connection.js';
import { printJson } from '../shared/output.js';
import { createProgram, exitCodes, onRun, repeatable, runProgram, toSubject } from '../shared/program.js';
import { parsePayloads } from './parse-payloads.js';
import { publishPayloads } from './publish-payloads.js';
import type { EmitResult } from './publish-payloads.js';
import { readInput } from './read-input.js';

interface EmitOptions extends ConnectionFlags {
  readonly file?: string;
  readonly id?: string;
  readonly key?: string;
  readonly header?: readonly string[];
  readonly json?: boolean;
}

/** Runs `nestjs-stan emit`: publishes one event, or one for each line of the input. */
export function runEmit(argv: readonly string[], io: CliIo): Promise<number> {
  const description = 'Publishes one JSON value as an event, or one event for each line of JSON Lines.';
  const program = addConnectionFlags(createProgram('emit', description, io), io)
    .argument('<subject>', 'the subject to publish to', toSubject)
    .argument('[json]', 'the payload (default: read standard input)')
    .option('--file <path>', 'read the payloads from this file')
    .option('--id <id>', 'the event id, for a single event')
    .option('--key <key>', 'the key of every event')
    .option('--header <name=value>', 'a header of every event; can be repeated', repeatable(String))
    .option('--json', 'print the result as JSON');
  onRun(program, async (subject: string, argument: string | undefined, options: EmitOptions) => {
    const { id, key, header = [], timeout: timeoutMs } = options;
    const headers = new Map(header.map(parseHeader));
    const headerText = encodeHeaders(subject, toHeaders(subject, { id, key, headers }));
    const { bytes, source } = await readInput(argument, options.file, io);
    return withChannels(options, io, async (_channels, connect) => {
      const { driver } = await connect();
      const payloads = parsePayloads(bytes, source, driver.maxDataBytes(subject, headerText.length));
      if (id !== undefined && payloads.count > 1)
        throw new UsageError(
          `--id cannot be used with ${formatCount(payloads.count, 'event')}, because events with the same id count ` +
            'as duplicates. Leave it out, or send one event at a time',
        );
      const wasUnknown = await isUnknownSubject(driver, subject);
      const result = await publishPayloads(driver, { subject, headerText, payloads, timeoutMs }, io);
      if (options.json === true) printJson(io, toResultJson(subject, payloads.count, result));
      else printMessage(io.stdout, describeResult(subject, payloads.count, result));
      if (result.failure === undefined) return warnIfUnread(driver, subject, wasUnknown, io);
      const { error } = result.failure;
      printMessage(io.stderr, `error: ${toMessage(error)}`);
      return error instanceof InterruptedError ? interruptedBy(error.signal) : exitCodes.failed;
    });
  });
  return runProgram(program, argv, io);
}

/** Also accepts `Name: value`, as curl and the `nats` tool do. The error omits the text, which may be a secret. */
function parseHeader(text: string): [name: string, value: string] {
  const [, name, value = ''] = /^([^=:]+)(?:=|: *)(.*)$/s.exec(text) ?? [];
  if (name === undefined) throw new UsageError('--header takes name=value, such as tenant=acme');
  return [name.toLowerCase(), value];
}

function toResultJson(subject: string, total: number, { failure, ...counts }: EmitResult): object {
  return {
    subject,
    total,
    ...counts,
    failure: failure === undefined ? undefined : { ...failure, error: toMessage(failure.error) },
  };
}

function describeResult(subject: string, total: number, { stored, duplicate, failure }: EmitResult): string {
  if (duplicate) return 'not stored again: the stream already has an event with this id';
  const events = `${formatCount(total, 'event')} on "${subject}"`;
  if (failure === undefined) return `stored ${events}`;
  const { line, mayBeStored } = failure;
  return [
    `stored ${formatNumber(stored)} of ${events}${stored > 0 ? `: all before line ${line}` : ''}.`,
    `The event on line ${line} ${mayBeStored ? 'may or may not be' : 'was not'} stored.`,
    ...(stored + 1 < total ? ['Later events were not sent.'] : []),
  ].join(' ');
}

/** False if it cannot be checked: on STAN, or for a user who may only publish. */
async function isUnknownSubject({ channels }: Driver, subject: string): Promise<boolean> {
  if (channels === undefined) return false;
  return channels.channel(subject).then(
    (channel) => channel === undefined,
    () => false,
  );
}

/** A misspelled subject is stored like any other, and a new stream can conflict with one that the service declares. */
async function warnIfUnread({ channels }: Driver, subject: string, wasUnknown: boolean, io: CliIo): Promise<void> {
  const channel = await channels?.channel(subject).catch(() => undefined);
  if (channel?.subscriptions.length !== 0) return;
  printMessage(io.stderr, `warning: no service subscribes to "${subject}" yet`);
  if (wasUnknown && channel.stream === toStreamName(subject))
    printMessage(
      io.stderr,
      `warning: created the stream "${channel.stream}" with default settings. If your service declares or configures ` +
        `its streams, delete this stream and its events with "${formatShellCommand('nats stream rm', [channel.stream])}", start the service, ` +
        'and emit again',
    );
}
