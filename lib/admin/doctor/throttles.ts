import { resumeCommand } from '../../core/errors/shell-command.js';
import type { ReportedThrottle } from '../../core/instances/instance-query.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { SubscriptionDetails } from '../../core/reports/channel-info.js';
import { formatCount } from '../../core/util/format.js';
import { formatTime } from '../shared/format.js';
import { filterByOwner, findHandler, getAddress, toKey } from './snapshot.js';
import type { Observation, Snapshot } from './snapshot.js';

/** The throttles that instances report for a subscription, the longest first. */
export function listThrottles({ instances = [] }: Snapshot, subscription: SubscriptionDetails): ReportedThrottle[] {
  return filterByOwner(instances, subscription)
    .flatMap((instance) => findHandler(instance, subscription)?.throttle ?? [])
    .sort((one, other) => other.leftMs - one.leftMs);
}

/** @param isStalled - whether to describe throttles that amount to a stall, or those that do not */
export function findThrottle(
  snapshot: Snapshot,
  subscription: SubscriptionDetails,
  isStalled: boolean,
): Observation | undefined {
  const throttles = listThrottles(snapshot, subscription);
  const [longest] = throttles;
  if (longest === undefined || throttles.some((one) => one.isStalled) !== isStalled) return undefined;
  const { subject, total } = subscription;
  const { name, flags } = getAddress(snapshot, getServiceName(subscription), subject);
  const keys = Math.max(...throttles.map((one) => one.keys ?? 0));
  const what = keys === 0 ? 'it is' : formatCount(keys, 'key is', 'keys are');
  // `toJSON()` returns null for a time that cannot be represented.
  const end = new Date((snapshot.reportedAtMs ?? Date.now()) + longest.leftMs).toJSON() as string | null;
  const until = end === null ? '' : ` until ${formatTime(end)}`;
  const state = `${what} throttled${until} in ${formatCount(throttles.length, 'instance')} (${longest.error})`;
  const events = `with ${formatCount(total, 'event')} to handle`;
  const start = isStalled ? "check the partner's quota; then end the throttle" : 'wait, or end the throttle';
  // The dashboard can retry only events that have a retry record.
  const hasRecords = (snapshot.retries?.get(toKey(subscription))?.count ?? 0) > 0;
  return {
    weight: total,
    finding: isStalled ? `it makes no progress, ${events}: ${state}` : `${state}, ${events}`,
    remedy: `${start} with ${resumeCommand(subscription.pattern ?? subject, name, flags)}`,
    advice: `${start} by ${hasRecords ? 'retrying its events, or by ' : ''}pausing and resuming the subscription`,
  };
}
