import { listed } from '../../core/errors/describe.js';
import { formatNumber } from '../../core/util/format.js';
import { listUnclaimedChannels } from '../../migrate/endpoints/channel-state.js';
import { withEndpoints } from '../../migrate/endpoints/open-endpoints.js';
import type { EndpointOptions } from '../../migrate/endpoints/open-endpoints.js';
import type { Endpoints } from '../../migrate/endpoints/endpoints.js';
import type { CliIo } from '../shared/cli-io.js';
import { InterruptedError, printMessage } from '../shared/cli-io.js';
import { toConnectionOptions, resolveMonitoringUrl, readFlagFile } from '../shared/connection.js';
import type { ConnectionFlags } from '../shared/connection.js';

/** The connection flags that all `migrate` commands share. */
export interface EndpointFlags extends Omit<ConnectionFlags, 'driver' | 'clientId'> {
  readonly to: string;
  readonly toCreds?: string;
  readonly json?: boolean;
}

/** Connects to both servers for one command. A stop signal aborts the command immediately. */
export function withInterruptibleEndpoints<Result>(
  flags: EndpointFlags,
  io: CliIo,
  work: (endpoints: Endpoints) => Promise<Result>,
): Promise<Result> {
  const run = async (endpoints: Endpoints): Promise<Result> => {
    const result = await work(endpoints);
    await warnOfSkippedCopies(endpoints, io);
    return result;
  };
  return connectEndpoints(flags, io, run, createStopSignal(io));
}

async function warnOfSkippedCopies(endpoints: Endpoints, io: CliIo): Promise<void> {
  // The command has done its work, and may lack the permission to list streams.
  const channels = await listUnclaimedChannels(endpoints).catch(() => []);
  if (channels.length === 0) return;
  printMessage(
    io.stderr,
    `warning: skipped the copies of channels that STAN does not have: ${listed(channels)}. They may be from another ` +
      'system with this cluster id, or STAN has deleted them as inactive. If this system still needs them, subscribe ' +
      'to them on STAN, and run this command again while "migrate copy" is running',
  );
}

/** Connects to both servers. Without `stop`, `work` has to handle stop signals itself. */
export async function connectEndpoints<Result>(
  flags: EndpointFlags,
  io: CliIo,
  work: (endpoints: Endpoints) => Promise<Result>,
  stop?: AbortSignal,
): Promise<Result> {
  return withEndpoints(await toEndpointOptions(flags, io), work, stop);
}

export async function toEndpointOptions(flags: EndpointFlags, io: CliIo): Promise<EndpointOptions> {
  const { to, toCreds } = flags;
  const { stanFlags, jetStreamFlags } = splitFlags(flags);
  const stan = await toConnectionOptions(stanFlags);
  if (toCreds) await readFlagFile('--to-creds', 'creds', toCreds);
  const jetstream = await toConnectionOptions(jetStreamFlags);
  const { servers, cluster, timeout: timeoutMs } = flags;
  return {
    servers,
    cluster,
    monitoring: resolveMonitoringUrl(flags),
    connection: stan.connection,
    to,
    toConnection: jetstream.connection,
    domain: flags.jsDomain || undefined,
    timeoutMs,
    onTraceProgress: createTraceReporter(io),
  };
}

const progressEveryMs = 5_000;

/** Prints lines instead of a bar, so that the log of a job shows them too. */
function createTraceReporter(io: CliIo): (done: number, total: number) => void {
  let quietSinceMs = 0;
  return (done, total) => {
    const nowMs = io.now().getTime();
    if (done === 1) quietSinceMs = nowMs;
    if (nowMs - quietSinceMs < progressEveryMs) return;
    quietSinceMs = nowMs;
    printMessage(io.stderr, `checking permissions: ${formatNumber(done)} of ${formatNumber(total)} subjects`);
  };
}

/** Certificates apply to both servers; credentials apply to one. */
export function splitFlags(flags: EndpointFlags): Record<'stanFlags' | 'jetStreamFlags', ConnectionFlags> {
  const { user, password, token, creds, to, toCreds, ...others } = flags;
  const login = {
    ...(user !== undefined && { user }),
    ...(password !== undefined && { password }),
    ...(token !== undefined && { token }),
    ...(creds !== undefined && { creds }),
  };
  return {
    stanFlags: { ...others, ...login, driver: 'stan' },
    jetStreamFlags: { ...others, driver: 'jetstream', servers: to, ...(toCreds && { creds: toCreds }) },
  };
}

/** Returns a signal that aborts with an {@link InterruptedError} on a stop signal. */
export function createStopSignal(io: CliIo): AbortSignal {
  const stop = new AbortController();
  void io.untilStopped().then((signal) => stop.abort(new InterruptedError(signal)));
  return stop.signal;
}
