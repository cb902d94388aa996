import { Transport } from '@nestjs/microservices';

import { InvalidOptionError } from '../../core/errors/options.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import { findNatsHandlers } from '../diagnostics/ignored-methods.js';
import type { RegisteredHandler } from '../handlers/handler-registry.js';
import type { TransportServer } from '../compat/nest-versions.js';
import type { ServerRegistration } from './server-registration.js';

/**
 * Rejects a handler that would run twice for each event, since another transport of the app subscribes it on the same broker.
 * @param others - the app's other `ServerStan`
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertOneTransport(server: ServerRegistration, others: readonly ServerRegistration[]): void {
  const { options } = server;
  const onSameBroker = others.filter((other) => isSameBroker(other.options.connection, options.connection));
  const natsHandlers = listSharedWithNats(server);
  for (const handler of server.listEventHandlers()) {
    const { name, pattern } = handler;
    // A function of `addHandler()` was given to this server on purpose.
    if (name === undefined) continue;
    const createError = (conflict: string): InvalidOptionError =>
      new InvalidOptionError('transport', 'one transport', undefined, { owner: name, conflict });
    if (natsHandlers.includes(name))
      throw createError(
        "is not set, so Nest's NATS transport on the same server would run each event too; use @StanEventPattern",
      );
    const isInOtherGroup = (other: ServerRegistration): boolean =>
      toGroupKey(other.options, handler) !== toGroupKey(options, handler) &&
      other.listEventHandlers().some((twin) => twin.name === name && twin.pattern === pattern);
    if (onSameBroker.some(isInOtherGroup))
      throw createError(
        'matches two ServerStan of one broker with different groups, so each event would run twice; remove the ' +
          'connectMicroservice() of one, or give each a transport id of its own, and name it in its handlers',
      );
  }
}

/** The names of the event handlers without a transport id, if Nest's NATS transport uses an address of this server. */
function listSharedWithNats({ diagnostics: { app }, options: { connection } }: ServerRegistration): string[] {
  // STAN does not publish events on their subject, so that transport cannot see them.
  if (app === undefined || connection.driver === undefined) return [];
  const natsServers = (app.listServers() as readonly (NatsServer | undefined)[])
    // A `ServerStan` may have taken over the id of that transport.
    .filter((server) => server?.transportId === Transport.NATS && server.serverLifecycle === undefined)
    .flatMap((server) => server?.options?.servers ?? 'localhost');
  if (!haveCommonAddress(natsServers, connection.servers)) return [];
  return findNatsHandlers(app.modules)
    .filter(({ isShared, isMessageHandler }) => isShared && !isMessageHandler)
    .map(({ name }) => name);
}

/** The part of Nest's ServerNats that is used here. */
interface NatsServer extends TransportServer {
  readonly options?: { readonly servers?: string | readonly string[] };
}

function isSameBroker(one: ResolvedConnectionOptions, other: ResolvedConnectionOptions): boolean {
  // `forRoot()` sets a cluster id for JetStream too, which ignores it.
  const [cluster, otherCluster] = [one, other].map(({ driver, clusterId }) =>
    driver === undefined ? clusterId : null,
  );
  return cluster === otherCluster && haveCommonAddress(one.servers, other.servers);
}

function haveCommonAddress(servers: readonly string[], others: readonly string[]): boolean {
  return !new Set(servers.map(toAddress)).isDisjointFrom(new Set(others.map(toAddress)));
}

function toAddress(server: string): string {
  const url = URL.parse(server.includes('://') ? server : `nats://${server}`);
  if (url === null) return server;
  return `${url.hostname.toLowerCase().replace(/^(?:localhost|\[::1\])$/, '127.0.0.1')}:${url.port || '4222'}`;
}

function toGroupKey({ service, subscription }: ResolvedServerOptions, { options }: RegisteredHandler): string {
  const names = (['queueGroup', 'durableName'] as const).map(
    (key) => options[key] ?? subscription[key] ?? service ?? false,
  );
  return JSON.stringify(names);
}
