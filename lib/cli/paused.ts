import { getServiceName } from '../core/channel-info.js';
import type { ChannelInfo, ChannelSource } from '../core/channel-info.js';
import { activePauses } from '../core/delivery/pauses.js';
import { inParallel } from '../core/in-parallel.js';
import { foreverMs, readPauses } from './pause.js';
import { readConcurrency } from './shared/channel-reader.js';
import type { CliIo } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags, createUnavailableReporter, withChannels } from './shared/connection.js';
import { requireChannel } from './shared/events.js';
import { formatTime, printJson, printTable } from './shared/output.js';
import { createProgram, onRun, runProgram, toSubject } from './shared/program.js';

interface PausedOptions extends ConnectionFlags {
  readonly service?: string;
  readonly control?: string;
  readonly json?: boolean;
}

/** Runs `nestjs-stan paused`: which subjects of which services are paused, by whom, and until when. */
export function runPaused(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(createProgram('paused', 'Lists what is paused.', io), io)
    .option('--service <name>', 'only this service')
    .option('--control <channel>', 'a control channel that is not named after its service', toSubject)
    .option('--json', 'print JSON');
  onRun(program, async (options: PausedOptions) => {
    const rows = await withChannels(options, io, async (channels, connect) => {
      if (options.control !== undefined) await requireChannel(channels, options.control);
      const { controls, rows: onServer } = await findPauses(channels, options, io);
      const lists = await inParallel(controls, readConcurrency, async ({ channel, service }) =>
        activePauses((await readPauses(connect, channel)) ?? []).map(({ subject, by, at, until }): PausedRow => ({
          subject,
          service,
          by,
          at,
          until,
        })),
      );
      return [...onServer, ...lists.flat()];
    });
    const shown = rows.filter(({ service }) => options.service === undefined || service === options.service);
    if (options.json === true) printJson(io, shown);
    else if (shown.length > 0) printTable(io, columns, shown.map(toCells));
    else io.stderr.write('nothing is paused\n');
  });
  return runProgram(program, argv, io);
}

const columns = ['SUBJECT', 'SERVICE', 'BY', 'SINCE', 'UNTIL'].map((title) => ({ title }));

/** A pause of a JetStream consumer has no author or start time. */
interface PausedRow {
  readonly subject: string;
  readonly service: string;
  readonly by?: string | undefined;
  readonly at?: string | undefined;
  readonly until?: string | undefined;
}

function toCells({ subject, service, by = '', at = '', until = '' }: PausedRow): string[] {
  return [subject, service, by, formatTime(at), formatTime(until)];
}

interface Control {
  readonly channel: ChannelInfo;
  readonly service: string;
}

const controlName = /:control$/;

async function findPauses(
  channels: ChannelSource,
  { control, service }: PausedOptions,
  io: CliIo,
): Promise<{ controls: Control[]; rows: PausedRow[] }> {
  const controls: Control[] = [];
  const rows: PausedRow[] = [];
  for await (const channel of channels.channels(createUnavailableReporter(io))) {
    const { subject, subscriptions } = channel;
    const named = subject.replace(controlName, '');
    if (subject === control) controls.push({ channel, service: service ?? named });
    else if (named !== subject) controls.push({ channel, service: named });
    for (const subscription of subscriptions)
      if (subscription.pausedUntil !== undefined)
        rows.push({ subject, service: getServiceName(subscription), until: toPauseEnd(subscription.pausedUntil) });
  }
  return { controls, rows };
}

/** Maps the far-future end of an indefinite pause to `undefined`. */
function toPauseEnd(until: string): string | undefined {
  return Date.parse(until) - Date.now() > foreverMs / 2 ? undefined : until;
}
