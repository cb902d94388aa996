import { formatShellOption } from '../../core/errors/shell-command.js';
import { formatCount, formatNumber } from '../../core/util/format.js';
import { withStanEndpoint } from '../../migrate/endpoints/open-endpoints.js';
import { openOwnChannels } from '../../migrate/open-own-channels.js';
import { readSubscriptions } from '../../migrate/positions/list-services.js';
import { moveService, moveServiceBack } from '../../migrate/positions/move-service.js';
import { selectDurables } from '../../migrate/positions/select-durables.js';
import type { MovedPosition, MoveReport, ServiceSelection } from '../../migrate/positions/service.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine, printMessage, UsageError } from '../shared/cli-io.js';
import { printJson } from '../shared/output.js';
import { Progress } from '../shared/progress.js';
import type { EndpointFlags } from './endpoint-flags.js';
import { splitFlags, toEndpointOptions, withInterruptibleEndpoints } from './endpoint-flags.js';
import { findService } from './find-service.js';
import { closedChannelsNotice } from './format.js';
import { describeOpenDeadLetters } from './open-dead-letters.js';

export interface ServiceFlags extends EndpointFlags {
  readonly clientId?: string;
  readonly durable?: string;
  readonly channel?: string;
}

export interface BackFlags extends ServiceFlags {
  readonly acceptLoss?: boolean;
  readonly withoutJetstream?: boolean;
}

/** `migrate service`: moves the exact position of a stopped service to JetStream. */
export async function runService(name: string | undefined, flags: ServiceFlags, io: CliIo): Promise<void> {
  const selection = toSelection(name, flags);
  const { moved, own } = await withProgress(io, (report) =>
    withInterruptibleEndpoints(flags, io, async (endpoints) => {
      const service = await findService(endpoints.stan, selection);
      const moved = await moveService(endpoints, service.selection, report);
      const byControl = service.byControl(moved);
      for (const [control, positions] of byControl)
        await service.controls.addMoved(control, positions, endpoints.jetstream);
      return { moved, own: await openOwnChannels(endpoints, moved, byControl.keys()) };
    }),
  );
  print(moved, flags, io);
  for (const { channel, takes, failure } of own)
    if (failure !== undefined)
      printMessage(
        io.stderr,
        `${takes} wait until "migrate open ${formatShellOption('channel', channel)}": ${failure.message}`,
      );
  if (flags.json === true) return;
  for (const { channel, takes, failure } of own)
    if (failure === undefined) printLine(io.stdout, `${channel} is open for ${takes}`);
  printLine(io.stdout, closedChannelsNotice);
  printLine(io.stdout, 'delivery counts are not carried over: they restart on JetStream');
  printLine(io.stdout, `next: start ${name ?? String(flags.clientId)} with driver: jetstream()`);
}

/** `migrate back`: moves the position back, which is possible while publishers are still on STAN. */
export async function runBack(name: string | undefined, flags: BackFlags, io: CliIo): Promise<void> {
  const selection = toSelection(name, flags);
  if (flags.withoutJetstream === true) return runBackWithoutJetStream(selection, flags, io);
  const options = { acceptsLoss: flags.acceptLoss === true };
  const moved = await withProgress(io, (report) =>
    withInterruptibleEndpoints(flags, io, async (endpoints) => {
      const service = await findService(endpoints.stan, selection, endpoints.jetstream);
      const moved = await moveServiceBack(endpoints, service.selection, report, options);
      for (const [control, positions] of service.byControl(moved))
        await service.controls.removeMoved(control, positions, endpoints.jetstream);
      return moved;
    }),
  );
  print(moved, flags, io);
  for (const line of await describeOpenDeadLetters(moved, splitFlags(flags).jetStreamFlags, io))
    printLine(flags.json === true ? io.stderr : io.stdout, line);
  if (flags.json === true) return;
  printLine(io.stdout, `next: start ${name ?? String(flags.clientId)} with STAN, as before`);
}

/** The positions on JetStream are unknown, so the durables resume where they were before the move. */
async function runBackWithoutJetStream(selection: ServiceSelection, flags: BackFlags, io: CliIo): Promise<void> {
  const released = await withStanEndpoint(await toEndpointOptions(flags, io), async (stan) => {
    const service = await findService(stan, selection);
    const durables = selectDurables((await readSubscriptions(stan.monitoring)).durables, service.selection);
    const groups = [...service.byControl(durables)];
    return (await Promise.all(groups.map(([control, group]) => service.controls.abandonMove(control, group)))).flat();
  });
  const positions = released.map(({ channel, durableName, queueGroup, clientId, lastSent, pendingCount }) => ({
    channel,
    durableName,
    queueGroup,
    clientId,
    lastSent,
    unacked: pendingCount,
    dropped: 0,
    wasDone: false,
  }));
  print(positions, flags, io);
  if (flags.json === true) return;
  printLine(
    io.stdout,
    positions.length === 0
      ? 'no durable of the service is waiting on STAN'
      : 'the events that the service has handled on JetStream run again on STAN',
  );
}

/** Shows one progress bar for all durables of the service. */
async function withProgress<Result>(io: CliIo, work: (report: MoveReport) => Promise<Result>): Promise<Result> {
  const bar = new Progress(io.stderr);
  const parts = new Map<string, { readonly done: number; readonly total: number }>();
  try {
    return await work(({ channel, durableName, done, total }) => {
      parts.set(JSON.stringify([channel, durableName]), { done, total });
      const all = [...parts.values()];
      bar.show(
        all.reduce((sum, part) => sum + part.done, 0),
        all.reduce((sum, part) => sum + part.total, 0),
      );
    });
  } finally {
    bar.stop();
  }
}

function toSelection(name: string | undefined, { clientId, durable, channel }: ServiceFlags): ServiceSelection {
  if (name === undefined && clientId === undefined)
    throw new UsageError('specify the service by its queue group or durable name, or with --client-id');
  return { name, clientId, durable, channel };
}

function print(moved: readonly Omit<MovedPosition, 'stream' | 'consumer'>[], { json }: EndpointFlags, io: CliIo): void {
  if (json === true) {
    printJson(io, moved);
    return;
  }
  for (const { channel, durableName, lastSent, unacked, dropped, wasDone } of moved) {
    const after = unacked === 0 ? '' : `, starting with ${formatCount(unacked, 'unacked event')}`;
    const gone =
      dropped === 0
        ? ''
        : `; ${formatNumber(dropped)} more are gone: the channel's limits have dropped them, or STAN has lost them`;
    const done = wasDone ? ' (already moved)' : '';
    printLine(
      io.stdout,
      `${channel} ${durableName}: resumes after event ${formatNumber(lastSent)}${after}${gone}${done}`,
    );
  }
}
