import { uniqueClientId } from '../../core/options/connection.js';
import type { Clientz } from '../../monitoring/index.js';
import { getNativeClient } from './native-client.js';
import type { StanEndpoint } from './endpoints.js';
import { copierClientId } from './tool-names.js';

/** A busy process may need a while; the server itself gives it half a second before it lets its client id be taken over. */
const replyTimeoutMs = 3_000;

/**
 * Which clients of STAN live, by id. A killed process stays in the server's list for minutes; asked by the heartbeat that
 * every client answers, it is silent.
 */
export async function findLiveClients(
  stan: StanEndpoint,
  clients: readonly Pick<Clientz, 'id' | 'hb_inbox'>[],
): Promise<string[]> {
  if (clients.length === 0) return [];
  const session = await stan.open(uniqueClientId('nestjs-stan-migrate-look')());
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

/** Whether a `migrate copy` is at work. */
export async function isCopierRunning(stan: StanEndpoint): Promise<boolean> {
  const copier = await stan.monitoring.clientz(copierClientId);
  return copier !== undefined && (await findLiveClients(stan, [copier])).length > 0;
}
