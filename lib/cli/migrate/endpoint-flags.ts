import { withEndpoints } from '../../migrate/endpoints/open-endpoints.js';
import type { Endpoints } from '../../migrate/endpoints/endpoints.js';
import type { CliIo } from '../shared/cli-io.js';
import { InterruptedError } from '../shared/cli-io.js';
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
  return connectEndpoints(flags, work, createStopSignal(io));
}

/** Connects to both servers. Without `stop`, `work` has to handle stop signals itself. */
export async function connectEndpoints<Result>(
  flags: EndpointFlags,
  work: (endpoints: Endpoints) => Promise<Result>,
  stop?: AbortSignal,
): Promise<Result> {
  const { to, toCreds } = flags;
  const { stanFlags, jetStreamFlags } = splitFlags(flags);
  const stan = await toConnectionOptions(stanFlags);
  await readFlagFile('--to-creds', toCreds);
  const jetstream = await toConnectionOptions(jetStreamFlags);
  const { servers, cluster, timeout: timeoutMs } = flags;
  return withEndpoints(
    {
      servers,
      cluster,
      monitoring: resolveMonitoringUrl(flags),
      connection: stan.connection,
      to,
      toConnection: jetstream.connection,
      domain: flags.jsDomain || undefined,
      timeoutMs,
    },
    work,
    stop,
  );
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
