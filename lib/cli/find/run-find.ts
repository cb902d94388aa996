import { fieldQuery } from '../../admin/events/event-matcher.js';
import type { EventPage, EventQuery } from '../../admin/index.js';
import { describeUnreadableEvents } from '../../admin/shared/payload.js';
import { parseText } from '../../core/options/parse-settings.js';
import { formatCount } from '../../core/util/format.js';
import { printUnavailable, printWarnings, withAdmin } from '../shared/admin.js';
import type { CliIo } from '../shared/cli-io.js';
import { CommandError, printMessage, UsageError } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { addConnectionFlags } from '../shared/connection.js';
import { printJson } from '../shared/output.js';
import {
  createProgram,
  exitCodes,
  onRun,
  repeatable,
  runProgram,
  schemaFlag,
  toDuration,
  toSequence,
  toSubject,
} from '../shared/program.js';
import { printMatches, toMatchesJson } from './print-matches.js';

interface FindOptions extends ConnectionFlags {
  readonly id?: string;
  readonly key?: string;
  readonly sequence?: number;
  readonly where?: string;
  readonly since?: number;
  readonly deadLetters?: string;
  readonly database?: string;
  readonly schema: string;
  readonly entity: string;
  readonly json?: boolean;
}

/** Runs `nestjs-stan find`: shows an event and its state at each service. */
export function runFind(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(
    createProgram('find', 'Finds events and shows their state at each service.', io),
    io,
  )
    .argument('[subjects...]', 'the subjects to search (default: all)', repeatable(toSubject))
    .option('--id <id>', 'the event id, or the field "id" of the payload')
    .option('--key <key>', 'the key that the event was published with')
    .option('--sequence <number>', 'the sequence of the event; needs exactly one subject', toSequence)
    .option('--where <field=value>', 'a field of the payload, such as ticketId=42 or user.name=Ann')
    .option('--since <duration>', 'search only this recent period, such as 1h', toDuration)
    .option('--dead-letters <subject>', 'the dead-letter subject to check (default: all)')
    .option('--database <url>', 'also show the records of the event store in this Postgres or MongoDB', parseText)
    .option(...schemaFlag)
    .option('--entity <key,version>', 'the payload fields that hold the entity key and version', 'id,version')
    .option('--json', 'print JSON');
  onRun(program, (subjects: string[], options: FindOptions) => {
    const query = toQuery(options);
    const isJson = options.json === true;
    const subject = subjects.length === 1 ? subjects[0] : undefined;
    if (subject === undefined && query.sequence !== undefined)
      throw new UsageError('--sequence needs exactly one subject, because each stream numbers its own events');
    return withAdmin(options, io, async (admin) => {
      if (subject !== undefined)
        return printResult(
          await admin.events({ ...query, subject, limit: Number.MAX_SAFE_INTEGER }),
          subject,
          isJson,
          io,
        );
      const found = await admin.search({ ...query, subjects });
      printMessage(
        io.stderr,
        `searched ${formatCount(found.searched, 'event')} on ${formatCount(found.subjects.length, 'subject')}`,
      );
      return printResult(found, undefined, isJson, io);
    });
  });
  return runProgram(program, argv, io);
}

function toQuery(options: FindOptions): Omit<EventQuery, 'subject'> {
  const { id, key, sequence, where, since: sinceMs, deadLetters: queue } = options;
  if ([id, key, sequence, where].filter((one) => one !== undefined).length !== 1)
    throw new UsageError('select the event with exactly one of: --id, --key, --sequence, --where');
  if (where !== undefined && !fieldQuery.test(where)) throw new UsageError(`--where takes field=value, got "${where}"`);
  const [keyField = '', version = ''] = options.entity.split(',');
  const entity = { key: keyField, version };
  return { id, key, sequence, where, sinceMs, queue, entity };
}

/** @param subject - set if only this subject was searched */
function printResult(found: EventPage, subject: string | undefined, isJson: boolean, io: CliIo): number {
  const { items, outbox, delayed, deadLetters = [], searched, unreadable } = found;
  const isEmpty = items.length + outbox.length + delayed.length + deadLetters.length === 0;
  if (!isEmpty && isJson) printJson(io, toMatchesJson(found));
  else printMatches(found, io);
  printWarnings(io, found.warnings);
  const notSearched = `${describeUnreadableEvents(unreadable, searched)} and could not be searched`;
  if (unreadable > 0 && (!isEmpty || subject === undefined)) printMessage(io.stderr, notSearched);
  if (printUnavailable(io, found.unavailable)) return exitCodes.failed;
  // A waiting event is a finding. It is not 0, which scripts take to mean that the event is in its stream.
  if (!isEmpty) return items.length > 0 ? exitCodes.fine : exitCodes.found;
  if (subject === undefined) throw new CommandError('none of the searched events matches');
  throw new CommandError(
    unreadable === 0
      ? `"${subject}" has no such event: it was never stored, or is gone`
      : `no readable event of "${subject}" matches: ${notSearched}; see them with peek or --sequence`,
  );
}
