import { listed } from '../../core/errors/describe.js';
import { findLiveClients } from '../endpoints/live-clients.js';
import { MigrationError } from '../endpoints/migration.error.js';
import type { StanEndpoint } from '../endpoints/endpoints.js';
import type { StanDurable } from './stan-durable.js';

/**
 * Refuses a service that still runs. The server holds a process that was killed to be connected for some minutes: its
 * session is ended here.
 * @throws MigrationError that names the client ids that answer
 */
export async function assertNoLiveMembers(
  stan: StanEndpoint,
  durables: readonly Pick<StanDurable, 'members'>[],
): Promise<void> {
  const members = [...new Set(durables.flatMap((durable) => durable.members))];
  if (members.length === 0) return;
  const clients = await Promise.all(members.map((clientId) => stan.monitoring.clientz(clientId)));
  const liveClientIds = await findLiveClients(
    stan,
    clients.filter((client) => client !== undefined),
  );
  if (liveClientIds.length > 0)
    throw new MigrationError('service-runs', `the service still runs: stop ${listed(liveClientIds)} first`, {
      next: 'migrate status',
    });
  // A client that takes the id over ends the session of the one before.
  for (const clientId of members) await (await stan.open(clientId)).close();
}
