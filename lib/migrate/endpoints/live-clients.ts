import type { Clientz } from '../../stan-monitoring/index.js';
import type { StanEndpoint } from './endpoints.js';
import { getNativeClient } from './native-client.js';
import { copierClientId, createProbeClientId } from './tool-names.js';

/** Allows for a busy process. The server itself waits only 500 ms before it lets a client id be taken over. */
const replyTimeoutMs = 3_000;

/**
 * Returns the ids of the clients that reply to a heartbeat. A killed process stays in the server's client list for
 * minutes.
 */
export async function findLiveClients(
  stan: StanEndpoint,
  clients: readonly Pick<Clientz, 'id' | 'hb_inbox'>[],
): Promise<string[]> {
  if (clients.length === 0) return [];
  const session = await stan.open(createProbeClientId());
  const { nc: connection } = getNativeClient(session);
  const replies = await Promise.all(
    clients.map(
      ({ hb_inbox: inbox }) =>
        new Promise<boolean>((resolve) => {
          connection.requestOne(inbox, '', {}, replyTimeoutMs, (reply) => resolve(!(reply instanceof Error)));
        }),
    ),
  ).finally(() => session.close());
  return clients.flatMap(({ id }, index) => (replies[index] === true ? [id] : []));
}

export async function isCopierRunning(stan: StanEndpoint): Promise<boolean> {
  const copier = await stan.monitoring.clientz(copierClientId);
  return copier !== undefined && (await findLiveClients(stan, [copier])).length > 0;
}
