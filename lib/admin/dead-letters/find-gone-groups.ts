import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import { getDeadLetterSubject } from '../../core/options/service.js';
import { formatCount } from '../../core/util/format.js';
import type { AdminContext } from '../shared/context.js';

/**
 * The groups that would never run a replay: their service's record lists them as former readers of the queue's replays,
 * and no instance of them replies. A group of a stopped service is still current in that record.
 * @param name - the service that the caller has named, if any
 */
export async function findGoneGroups(
  context: AdminContext,
  queue: string,
  name: string | undefined,
  groups: ReadonlySet<string | undefined>,
): Promise<string[]> {
  if (groups.size === 0) return [];
  // Only the name of a service suggests that its control channel exists, which a read on STAN would otherwise create.
  const isServiceNamed = name !== undefined && queue === getDeadLetterSubject(name.replace(/\/.*/, ''));
  const directory = await context.directory.read({
    name,
    mayCreateChannel: context.mayCreateChannels && isServiceNamed,
  });
  const former = directory.listFormerGroups(replaySubject(queue)).filter((group) => groups.has(group));
  if (former.length === 0) return [];
  // The group may run in another deployment of the service.
  const handlers = (await context.instances.query()).instances.flatMap((instance) => instance.handlers ?? []);
  return former.filter((group) => !handlers.some((one) => one.service === group && one.deadLetterSubject === queue));
}

export function describeGoneGroup(group: string, count: number): string {
  return (
    `did not replay ${formatCount(count, 'dead letter')} of "${group}", since the service has started without that ` +
    'group, and no instance of it replies: start the group again, or replay to the subject, which reaches every ' +
    "service (--to-subject, or target: 'subject')"
  );
}
