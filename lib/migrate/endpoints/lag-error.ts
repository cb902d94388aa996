import { describeProblem, requestProblems } from './copier-problems.js';
import type { StanEndpoint } from './endpoints.js';
import { isCopierRunning } from './live-clients.js';
import { MigrationError } from './migration.error.js';

/** A copier that STAN rejects is indistinguishable from none. */
export const noCopier = '"migrate copy" is not running, or cannot connect to STAN (see its output)';

/** The error for a copy that is behind, with the copier's own explanation if it has one. */
export async function createLagError(stan: StanEndpoint, what: string): Promise<MigrationError> {
  if (!(await isCopierRunning(stan)))
    return new MigrationError('channel-behind', `${what}: ${noCopier}`, { next: 'migrate copy' });
  const [problem] = (await requestProblems(stan)) ?? [];
  const reason = problem === undefined ? 'it has not caught up' : describeProblem(problem);
  return new MigrationError('channel-behind', `${what}: "migrate copy" is running, but ${reason}`, {
    next: 'migrate status --wait',
  });
}
