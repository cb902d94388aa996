import { formatShellOption } from '../../core/errors/shell-command.js';
import { formatCount, formatNumber } from '../../core/util/format.js';
import { openOwnChannels } from '../../migrate/open-own-channels.js';
import { moveService, moveServiceBack } from '../../migrate/positions/move-service.js';
import type { MovedPosition, MoveReport, ServiceSelection } from '../../migrate/positions/service.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine, printMessage, UsageError } from '../shared/cli-io.js';
import { printJson } from '../shared/output.js';
import { Progress } from '../shared/progress.js';
import type { EndpointFlags } from './endpoint-flags.js';
import { splitFlags, withInterruptibleEndpoints } from './endpoint-flags.js';
import { closedChannelsNotice } from './format.js';
import { describeOpenDeadLetters } from './open-dead-letters.js';

export interface ServiceFlags extends EndpointFlags {
  readonly clientId?: string;
  readonly durable?: string;
  readonly channel?: string;
}

export interface BackFlags extends ServiceFlags {
  readonly acceptLoss?: boolean;
}

/** `migrate service`: moves the exact position of a stopped service to JetStream. */
export async function runService(name: string | undefined, flags: ServiceFlags, io: CliIo): Promise<void> {
  const selection = toSelection(name, flags);
  const { moved, own } = await withProgress(io, (report) =>
    withInterruptibleEndpoints(flags, io, async (endpoints) => {
      const moved = await moveService(endpoints, selection, report);
      return { moved, own: await openOwnChannels(endpoints, moved) };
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
  printLine(io.stdout, describeOtherGroups('migrate service'));
  printLine(io.stdout, `next: start ${name ?? String(flags.clientId)} with driver: jetstream()`);
}

/** `migrate back`: moves the position back, which is possible while publishers are still on STAN. */
export async function runBack(name: string | undefined, flags: BackFlags, io: CliIo): Promise<void> {
  const selection = toSelection(name, flags);
  const options = { acceptsLoss: flags.acceptLoss === true };
  const moved = await withProgress(io, (report) =>
    withInterruptibleEndpoints(flags, io, (endpoints) => moveServiceBack(endpoints, selection, report, options)),
  );
  print(moved, flags, io);
  for (const line of await describeOpenDeadLetters(moved, splitFlags(flags).jetStreamFlags, io))
    printLine(flags.json === true ? io.stderr : io.stdout, line);
  if (flags.json === true) return;
  printLine(io.stdout, describeOtherGroups('migrate back'));
  printLine(io.stdout, `next: start ${name ?? String(flags.clientId)} with STAN, as before`);
}

function describeOtherGroups(command: string): string {
  return `if the service has other queue groups, run "${command}" for each first; "migrate status" lists them`;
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

function print(moved: readonly MovedPosition[], { json }: EndpointFlags, io: CliIo): void {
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
