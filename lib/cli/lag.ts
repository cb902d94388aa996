import { correctOffline, toServiceLag } from '../admin/doctor/subscriptions.js';
import type { ServiceDirectory } from '../admin/shared/service-directory.js';
import { isInternal } from '../admin/shared/internal-subscriptions.js';
import { readChannels } from '../admin/shared/session.js';
import type { RunningInstance } from '../core/instances/instance-query.js';
import { getServiceName } from '../core/reports/channel-info.js';
import type { ChannelInfo, ChannelSource, SubscriptionDetails } from '../core/reports/channel-info.js';
import { formatGroup } from '../core/util/format.js';
import { printMessage } from './shared/cli-io.js';
import type { CliIo } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags, createUnavailableReporter, isJetStream, withChannels } from './shared/connection.js';
import { printJson, printJsonLine, printTable } from './shared/output.js';
import { exitCodes, createProgram, onRun, runProgram, toCount } from './shared/program.js';
import { watch } from './shared/watch.js';

interface LagOptions extends ConnectionFlags {
  readonly service?: string;
  readonly subject?: string;
  readonly above?: number;
  readonly watch?: boolean;
  readonly json?: boolean;
}

/** Runs `nestjs-stan lag`: how far each service is behind on each subject. */
export function runLag(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(createProgram('lag', 'Shows how far each service is behind.', io), io)
    .option('--service <name>', 'only this service or group')
    .option('--subject <subject>', 'only this subject')
    .option(
      '--above <events>',
      'exit with 1 if a service has more than this many events to handle, and with 2 if there is no such service',
      toCount,
    )
    .option('--watch', 'refresh every two seconds')
    .option('--json', 'print JSON; with --watch, one line per refresh');
  onRun(program, (options: LagOptions) => {
    const warnings = new Set<string>();
    // A threshold cannot be checked on a standby.
    const onStandby = options.above === undefined ? (message: string): void => void warnings.add(message) : undefined;
    return withChannels(
      { ...options, onStandby, staysOn: options.watch === true },
      io,
      (channels, _connect, instances, reader) =>
        watch(io, options.watch === true ? 2_000 : undefined, async () => {
          warnings.clear();
          const unavailable: string[] = [];
          const found = await findChannels(channels, options.subject, (what) => unavailable.push(what));
          const lags = found.flatMap(({ subscriptions }) => subscriptions);
          // JetStream shows neither how many instances read, nor one that is too busy to pull.
          const isUnclear = lags.some((one) => (one.isOffline ? one.total > 0 : one.queueGroup !== undefined));
          const reports = isUnclear && isJetStream(options) ? await instances.query() : undefined;
          const listed = options.subject === undefined ? found : undefined;
          const directory = await reader.readIfNeeded({
            channels: listed,
            name: options.service,
            instances: reports?.instances,
          });
          const code = show(lags, reports?.instances, directory, options, io);
          for (const warning of warnings) printMessage(io.stderr, warning);
          unavailable.forEach(createUnavailableReporter(io));
          // An unavailable subscription may be lagging.
          return options.above === undefined || unavailable.length === 0 ? code : exitCodes.failed;
        }),
    );
  });
  return runProgram(program, argv, io);
}

async function findChannels(
  channels: ChannelSource,
  subject: string | undefined,
  onUnavailable: (what: string) => void,
): Promise<ChannelInfo[]> {
  const named = subject === undefined ? undefined : await channels.channel(subject, onUnavailable);
  if (named !== undefined) return [named];
  const all = await readChannels(channels, onUnavailable);
  // Consumers of a mirror are listed but have no channel of their own.
  return subject === undefined ? all : all.filter((channel) => channel.subject === subject);
}

const columns = [
  { title: 'SUBJECT' },
  { title: 'SERVICE' },
  ...['BEHIND', 'UNACKED', 'MEMBERS', 'OFFLINE', 'LOST'].map((title) => ({ title, isNumber: true })),
];

function show(
  lags: readonly SubscriptionDetails[],
  instances: readonly RunningInstance[] | undefined,
  directory: ServiceDirectory,
  options: LagOptions,
  io: CliIo,
): number {
  const { service, subject, above = Infinity, json, watch: isWatched = false } = options;
  const shown = lags
    .filter((lag) => directory.matches(service, getServiceName(lag), lag.pattern ?? lag.subject))
    .sort((one, other) => compare(one.subject, other.subject) || compare(getServiceName(one), getServiceName(other)));
  const isWhole = json === true || subject !== undefined;
  const rows = shown
    .filter((lag) => isWhole || !isInternal(lag))
    .map((lag) => toServiceLag(correctOffline(lag, instances), instances, directory));
  if (json === true) (isWatched ? printJsonLine : printJson)(io, rows);
  else if (rows.length > 0)
    printTable(
      io,
      columns,
      rows.map(({ offline, ...row }) => [
        row.subject,
        formatGroup(row),
        String(row.behind),
        String(row.unacked),
        String(row.members),
        offline ? 'yes' : 'no',
        String(row.lost),
      ]),
    );
  // An alert with a misspelled name would never fire.
  const isUnknownName =
    shown.length === 0 && options.above !== undefined && (service !== undefined || subject !== undefined);
  if (isUnknownName || (rows.length === 0 && json !== true)) io.stderr.write('no subscription matches\n');
  if (isUnknownName) return exitCodes.failed;
  return shown.some(({ total }) => total > above) ? exitCodes.found : exitCodes.fine;
}

function compare(one: string, other: string): number {
  return one < other ? -1 : one > other ? 1 : 0;
}
