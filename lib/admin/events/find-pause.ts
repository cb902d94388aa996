import { activePauses, broadcastGroup, findGroupPause } from '../../core/instances/pauses.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { SubscriptionDetails } from '../../core/reports/channel-info.js';
import type { EventAtService } from '../api/events.js';
import { isFollowed, readPauses } from '../pauses/control-channel.js';
import { toPauseEnd } from '../pauses/list-pauses.js';
import type { ServiceDirectory } from '../shared/service-directory.js';
import { ignoreUnavailable } from '../shared/session.js';
import type { Session } from '../shared/session.js';

/** The pause of a subscription. As in the overview, a service without a running instance counts as offline instead. */
export async function findPause(
  session: Session,
  directory: ServiceDirectory,
  subscription: SubscriptionDetails,
): Promise<EventAtService['pause']> {
  const { pattern, subject: own, queueGroup, durableName, pausedUntil, isOffline } = subscription;
  const [name, subject] = [getServiceName(subscription), pattern ?? own];
  const control = await (await session.channels()).channel(directory.getControl(name, subject), ignoreUnavailable);
  const isApplied = control !== undefined && (!isOffline || isFollowed(control));
  const pauses = activePauses((isApplied ? await readPauses(session, control) : undefined) ?? []);
  const stored = findGroupPause(pauses, subject, (queueGroup ?? durableName) === undefined ? broadcastGroup : name);
  if (stored !== undefined) return { by: stored.by, at: stored.at, until: stored.until };
  return pausedUntil === undefined ? undefined : { until: toPauseEnd(pausedUntil) };
}
