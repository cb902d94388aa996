import { isInternal } from '../admin/shared/internal-subscriptions.js';
import { readChannels } from '../admin/shared/session.js';
import { getServiceName } from '../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../core/reports/channel-info.js';
import { formatBytes, formatGroup } from '../core/util/format.js';
import { printMessage } from './shared/cli-io.js';
import type { CliIo } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags, createUnavailableReporter, withChannels } from './shared/connection.js';
import { printJson, printTable } from './shared/output.js';
import { createProgram, onRun, runProgram } from './shared/program.js';

/** Runs `nestjs-stan channels`: lists each channel with its size and its services. */
export function runChannels(argv: readonly string[], io: CliIo): Promise<number> {
  const program = addConnectionFlags(createProgram('channels', 'Lists the channels of the server.', io), io).option(
    '--json',
    'print JSON',
  );
  onRun(program, async (options: ConnectionFlags & { readonly json?: boolean }) => {
    const onStandby = (message: string): void => printMessage(io.stderr, message);
    const [channels, directory] = await withChannels(
      { ...options, onStandby },
      io,
      async (source, _connect, _instances, reader) => {
        const found = await readChannels(source, createUnavailableReporter(io));
        return [found, options.json === true ? undefined : await reader.readIfNeeded({ channels: found })] as const;
      },
    );
    const isShown = (one: SubscriptionDetails): boolean => options.json === true || !isInternal(one);
    const rows = channels.map((channel) => toRow({ ...channel, subscriptions: channel.subscriptions.filter(isShown) }));
    if (options.json === true) printJson(io, rows);
    else if (rows.length > 0)
      printTable(
        io,
        columns,
        rows.map((row) => [
          row.subject,
          String(row.events),
          `${row.first}-${row.last}`,
          formatBytes(row.bytes),
          row.services
            .map((service) => formatGroup({ service, ...directory?.getOwner(service, row.subject) }))
            .join(', '),
        ]),
      );
    else io.stderr.write('the server has no channels\n');
  });
  return runProgram(program, argv, io);
}

const columns = [
  { title: 'SUBJECT' },
  { title: 'EVENTS', isNumber: true },
  { title: 'SEQUENCES', isNumber: true },
  { title: 'SIZE', isNumber: true },
  { title: 'SERVICES' },
];

function toRow({ subject, events, bytes, firstSequence, lastSequence, subscriptions }: ChannelInfo) {
  const services = [...new Set(subscriptions.map(getServiceName))].sort();
  return { subject, events, first: firstSequence, last: lastSequence, bytes, services };
}
