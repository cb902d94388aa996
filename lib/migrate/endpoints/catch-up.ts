import { isCopierRunning } from './live-clients.js';
import { MigrationError } from './migration.error.js';
import type { StanEndpoint } from './endpoints.js';

/** A copy is behind: whether to wait or to start `migrate copy` depends on whether one is at work. */
export async function createLagError(stan: StanEndpoint, what: string): Promise<MigrationError> {
  const isCopying = await isCopierRunning(stan);
  const message = isCopying ? `${what}: "migrate copy" is at work` : `${what}: "migrate copy" is not running`;
  return new MigrationError('channel-behind', message, { next: isCopying ? 'migrate status --wait' : 'migrate copy' });
}
