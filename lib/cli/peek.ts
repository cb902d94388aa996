import type { StoredMessage } from '../admin/shared/channel-reader.js';
import { readLast, readMessages } from '../admin/shared/channel-reader.js';
import { describeUnreadableEvents, formatPayload, isUnreadable, readPayload } from '../admin/shared/payload.js';
import type { Driver } from '../core/driver/driver.js';
import { isPattern } from '../core/options/subject-patterns.js';
import type { ChannelInfo } from '../core/reports/channel-info.js';
import { formatAge } from '../core/util/format.js';
import type { CliIo } from './shared/cli-io.js';
import { printMessage } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addChannelFlags, createEventFormatter, withExistingChannel } from './shared/events.js';
import { printJson, printTable } from './shared/output.js';
import { createProgram, onRun, runProgram, toSequence } from './shared/program.js';

interface PeekOptions extends ConnectionFlags {
  readonly last: number;
  readonly json?: boolean;
}

/** Runs `nestjs-stan peek`: shows the last events of a channel without affecting any durable. */
export function runPeek(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addChannelFlags(createProgram('peek', 'Shows the last events of a channel.', io), io)
    .option('--last <count>', 'the number of events', toSequence, 10)
    .option('--json', 'print JSON, with complete payloads');
  onRun(program, (subject: string, options: PeekOptions) =>
    withExistingChannel(options, io, subject, async (channel, driver) => {
      const found = channel.events === 0 ? [] : await readEnd(driver, channel, options.last);
      if (options.json === true) printJson(io, found.map(createEventFormatter(subject)));
      else if (found.length > 0) printTable(io, getColumns(subject), found.map(toRow(subject)));
      else printMessage(io.stderr, `"${subject}" is empty`);
      const unreadable = found.filter(({ data }) => isUnreadable(readPayload(data))).length;
      if (unreadable > 0) printMessage(io.stderr, describeUnreadableEvents(unreadable, found.length));
    }),
  );
  return runProgram(program, argv, io);

  function toRow(read: string): (event: StoredMessage) => string[] {
    return (event) => {
      const age = formatAge(io.now().getTime() - event.storedAt.getTime());
      return [String(event.sequence), age, ...(isPattern(read) ? [event.subject] : []), formatPayload(event.data)];
    };
  }
}

/**
 * Reads the last events. In a stream with several subjects their sequences have gaps, so the range grows until it has
 * enough.
 */
async function readEnd(driver: Driver, channel: ChannelInfo, count: number): Promise<StoredMessage[]> {
  const { subject } = channel;
  const last = await readLast(driver, subject);
  if (last === undefined || count === 1) return last === undefined ? [] : [last];
  const first = Math.max(1, channel.firstSequence);
  for (let span = count; ; span *= 4) {
    const from = Math.max(first, last.sequence - span + 1);
    const isLast = ({ sequence }: StoredMessage): boolean => sequence >= last.sequence;
    const events = await readMessages(driver, subject, { startAt: { sequence: from }, isLast });
    if (events.length >= count || from === first) return events.slice(-count);
  }
}

const getColumns = (read: string) => [
  { title: 'SEQ', isNumber: true },
  { title: 'AGE' },
  ...(isPattern(read) ? [{ title: 'SUBJECT' }] : []),
  { title: 'EVENT', isCut: true },
];
