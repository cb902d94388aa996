import { formatCount } from '../../core/util/format.js';
import type { Session } from './session.js';

/**
 * Logs a line for each group that an action has touched, since a service's name may select more groups than expected.
 * @param groups - the group of each item; `undefined` for an unreadable dead letter
 */
export function logGroups(session: Session, verb: string, noun: string, groups: readonly (string | undefined)[]): void {
  const counts = new Map<string, number>();
  for (const group of groups) if (group !== undefined) counts.set(group, (counts.get(group) ?? 0) + 1);
  for (const [group, count] of counts) session.log(`group "${group}": ${verb} ${formatCount(count, noun)}`);
}
