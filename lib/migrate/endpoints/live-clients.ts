import type { Clientz } from '../../stan-monitoring/index.js';
import type { StanEndpoint } from './endpoints.js';
import { requestOne } from './native-client.js';
import { withProbeSession } from './probe-session.js';
import { copierClientId } from './tool-names.js';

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
  const replies = await withProbeSession(stan, (session) =>
    Promise.all(clients.map(({ hb_inbox: inbox }) => requestOne(session, inbox, replyTimeoutMs))),
  );
  return clients.flatMap(({ id }, index) => (replies[index] instanceof Error ? [] : [id]));
}

/** Like {@link findLiveClients}, for clients that are known only by their ids. */
export async function filterLiveClientIds(stan: StanEndpoint, ids: readonly string[]): Promise<string[]> {
  const clients = await Promise.all(ids.map((id) => stan.monitoring.clientz(id)));
  return findLiveClients(
    stan,
    clients.filter((client) => client !== undefined),
  );
}

export async function isCopierRunning(stan: StanEndpoint): Promise<boolean> {
  return (await filterLiveClientIds(stan, [copierClientId])).length > 0;
}
