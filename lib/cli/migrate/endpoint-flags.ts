import { withEndpoints } from '../../migrate/endpoints/open-endpoints.js';
import type { Endpoints } from '../../migrate/endpoints/endpoints.js';
import type { CliIo } from '../shared/cli-io.js';
import { InterruptedError } from '../shared/cli-io.js';
import { toConnectionOptions, resolveMonitoringUrl, readFlagFile } from '../shared/connection.js';
import type { ConnectionFlags } from '../shared/connection.js';

/** The flags that all commands of a migration have: how to reach both servers. */
export interface EndpointFlags extends Omit<ConnectionFlags, 'driver' | 'clientId'> {
  readonly to: string;
  readonly toCreds?: string;
  readonly json?: boolean;
}

/** Connects to both servers for the time of one command, which ends wherever it is if it is asked to stop. */
export function withInterruptibleEndpoints<Result>(
  flags: EndpointFlags,
  io: CliIo,
  work: (endpoints: Endpoints) => Promise<Result>,
): Promise<Result> {
  return connectEndpoints(flags, work, createStopSignal(io));
}

/** The same for work that ends by itself when it is asked to stop. */
export async function connectEndpoints<Result>(
  flags: EndpointFlags,
  work: (endpoints: Endpoints) => Promise<Result>,
  stop?: AbortSignal,
): Promise<Result> {
  const { user, password, token, creds, to, toCreds, ...others } = flags;
  const logins = { ...(user !== undefined && { user }), ...(password !== undefined && { password }) };
  const stan = await toConnectionOptions({
    ...others,
    ...logins,
    driver: 'stan',
    ...(token !== undefined && { token }),
    ...(creds !== undefined && { creds }),
  });
  await readFlagFile('--to-creds', toCreds);
  // Certificates are for both; a login is for one server.
  const jetstream = await toConnectionOptions({
    ...others,
    driver: 'jetstream',
    servers: to,
    ...(toCreds && { creds: toCreds }),
  });
  const { servers, cluster, timeout: timeoutMs } = flags;
  return withEndpoints(
    {
      servers,
      cluster,
      monitoring: resolveMonitoringUrl(flags),
      connection: stan.connection,
      to,
      toConnection: jetstream.connection,
      timeoutMs,
    },
    work,
    stop,
  );
}

/** Aborted with an {@link InterruptedError} once the command is asked to stop. */
export function createStopSignal(io: CliIo): AbortSignal {
  const stop = new AbortController();
  void io.untilStopped().then((signal) => stop.abort(new InterruptedError(signal)));
  return stop.signal;
}
