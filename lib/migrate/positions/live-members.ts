import { listed } from '../../core/errors/describe.js';
import { filterLiveClientIds } from '../endpoints/live-clients.js';
import { MigrationError } from '../endpoints/migration.error.js';
import type { StanEndpoint } from '../endpoints/endpoints.js';
import type { StanDurable } from './stan-durable.js';

/**
 * Checks that a service is stopped. STAN keeps a killed process registered for minutes, so its session is closed here.
 * @throws MigrationError that names the client ids that are alive
 */
export async function assertNoLiveMembers(
  stan: StanEndpoint,
  durables: readonly Pick<StanDurable, 'members'>[],
): Promise<void> {
  const members = [...new Set(durables.flatMap((durable) => durable.members))];
  const liveClientIds = await filterLiveClientIds(stan, members);
  if (liveClientIds.length > 0)
    throw new MigrationError('service-runs', `the service is still running: stop ${listed(liveClientIds)} first`, {
      next: 'migrate status',
    });
  // Connecting with the same client id replaces the dead session.
  for (const clientId of members) await (await stan.open(clientId)).close();
}
