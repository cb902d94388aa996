import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import { maxReportedPerHandler } from '../../core/instances/instance-query.js';
import type { FailingEvent } from '../../core/instances/instance-query.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { parseHandlerTiming } from '../../core/reports/handler-timing.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type {
  FailingEventInfo,
  ServiceLag,
  SubscriptionInstance,
  SubscriptionOverview,
  SubscriptionState,
} from '../api/overview.js';
import { toPauseEnd } from '../pauses/list-pauses.js';
import type { ServiceDirectory } from '../shared/service-directory.js';
import { findUniqueName } from '../shared/durable-names.js';
import { isInternal } from '../shared/internal-subscriptions.js';
import { findCrashLoop } from './crash-loops.js';
import type { ReadEventTime } from './event-times.js';
import { findStall } from './find-stall.js';
import { countFailing, findReported, isInLongBackoff } from './reported-events.js';
import { countLost, findProblems, isHandlerStall } from './reported-problems.js';
import {
  filterByOwner,
  findHandler,
  findPause,
  getDirectory,
  hasUnackedBacklog,
  isLeftover,
  isPaused,
  toKey,
} from './snapshot.js';
import type { Snapshot } from './snapshot.js';

/**
 * The subscriptions of services, worst first.
 * @param readTime - for the oldest unsent events
 */
export async function describeSubscriptions(
  snapshot: Snapshot,
  readTime: ReadEventTime | undefined,
): Promise<SubscriptionOverview[]> {
  const controls = new Set(snapshot.instances?.map(({ control }) => control));
  const timings = snapshot.instances?.flatMap(({ timings = [] }) => timings) ?? [];
  const listed = snapshot.channels
    .filter(({ subject }) => !controls.has(subject))
    .flatMap((channel) => channel.subscriptions.map((subscription) => ({ channel, subscription })))
    .filter(({ subscription }) => !isInternal(subscription));
  const unsubscribed = listUnsubscribed(snapshot);
  const rows = [...listed, ...unsubscribed].map((row) => {
    const { channel, subscription } = row;
    const lag = toServiceLag(subscription, snapshot.instances, getDirectory(snapshot));
    const reported = timings.find(({ service, subject }) => service === lag.service && subject === lag.subject);
    const cron = subscription.isOffline ? snapshot.schedules?.get(toKey(subscription)) : undefined;
    const timing = { ...(cron !== undefined && { cron }), ...parseHandlerTiming(reported?.timing) };
    const instances = listInstances(subscription, snapshot.instances);
    const events = findReported(snapshot, subscription);
    const failing = countFailing(snapshot, subscription);
    const failingEvents = events.slice(0, maxReportedPerHandler).map((event) => toFailingEventInfo(event, snapshot));
    const received = channel.isShared === true ? (subscription.deliveries ?? 0) + lag.behind : channel.lastSequence;
    const state = getState(snapshot, subscription, failing);
    const leftover = state === 'offline' && isLeftover(snapshot, subscription) && { isLeftover: true as const };
    const { isOffline, durableName } = subscription;
    const removable = isOffline &&
      durableName !== undefined && { durable: findUniqueName(subscription, channel) ?? durableName };
    const queue = replayedSubject(subscription.subject);
    const flags = {
      ...(queue !== undefined && snapshot.deadLetters.has(queue) && { isReplay: true as const }),
      ...(unsubscribed.includes(row) && { isUnsubscribed: true as const }),
      ...(!subscription.isDurable && { isTemporary: true as const }),
    };
    const held = state === 'paused' ? countHeld(subscription, instances, failing) : 0;
    const counts = { behind: lag.behind + held, unacked: lag.unacked - held };
    return {
      channel,
      subscription,
      state,
      details: {
        ...lag,
        ...counts,
        ...timing,
        instances,
        failing,
        failingEvents,
        received,
        ...leftover,
        ...removable,
        ...flags,
      },
    };
  });
  rows.sort(
    (one, other) =>
      worstFirst.indexOf(one.state) - worstFirst.indexOf(other.state) ||
      other.subscription.total - one.subscription.total,
  );
  const dated = new Set(rows.filter(({ subscription }) => subscription.behind > 0).slice(0, maxDatedRows));
  return inParallel(rows, 8, async (row) => {
    const { channel, subscription, state, details } = row;
    const sequence = Math.max(subscription.lastSent + 1, channel.firstSequence);
    const oldest = dated.has(row) && channel.isView !== true ? await readTime?.(channel, sequence) : undefined;
    const { pausedUntil } = subscription;
    const stored = findPause(snapshot, subscription);
    const onServer = pausedUntil === undefined ? undefined : { until: toPauseEnd(pausedUntil) };
    const pause = stored === undefined ? onServer : { by: stored.by, at: stored.at, until: stored.until };
    return { ...details, state, oldestAt: oldest?.toISOString(), pause };
  });
}

/** STAN keeps sending to a paused instance until its running handlers have ended. Those events wait like unsent ones. */
function countHeld(
  { unacked, isOffline, deliveries }: SubscriptionDetails,
  instances: readonly SubscriptionInstance[],
  failing: number,
): number {
  const isJetStream = deliveries !== undefined;
  const running = isOffline ? 0 : instances.reduce((sum, instance) => sum + instance.running, 0);
  return isJetStream ? 0 : Math.max(0, unacked - running - failing);
}

/** A pause closes a subscription, and the broker keeps nothing of it unless it has a durable. */
function listUnsubscribed({
  channels,
  pauses,
}: Snapshot): { channel: ChannelInfo; subscription: SubscriptionDetails }[] {
  const subscriptions = channels.flatMap((channel) => channel.subscriptions);
  const present = new Set(subscriptions.map((one) => `${getServiceName(one)} ${one.subject}`));
  const counts = { members: 0, behind: 0, unacked: 0, total: 0, lost: 0, lastSent: 0 };
  const state = { isOffline: false, isDurable: false, isStalled: false, readers: [] };
  return [...pauses].flatMap(([group, ofGroup]) =>
    ofGroup
      .filter(({ subject }) => !present.has(`${group} ${subject}`))
      .map(({ subject }) => ({
        channel: { subject, events: 0, bytes: 0, firstSequence: 0, lastSequence: 0, subscriptions: [] },
        subscription: { subject, queueGroup: group, ...counts, ...state },
      })),
  );
}

/** JetStream shows no reader while an instance is too busy to pull, but that instance still replies. */
export function correctOffline(
  subscription: SubscriptionDetails,
  running: Snapshot['instances'] = [],
): SubscriptionDetails {
  const { isOffline, unacked, deliveries } = subscription;
  if (!isOffline || deliveries === undefined) return subscription;
  const isRead = filterByOwner(running, subscription).some((one) => {
    const handler = findHandler(one, subscription);
    // A handler may still run after its event was acked.
    return handler?.isReceiving === true && unacked + handler.running > 0;
  });
  return isRead ? { ...subscription, isOffline: false, members: 1 } : subscription;
}

/** JetStream does not count members, so the instances that have replied are counted. */
export function toServiceLag(
  subscription: SubscriptionDetails,
  running: Snapshot['instances'],
  directory: ServiceDirectory,
): ServiceLag {
  const { subject, behind, unacked, isOffline: offline } = subscription;
  const lost = countLost({ instances: running }, subscription);
  const isCounted = offline || subscription.deliveries === undefined;
  const members = Math.max(subscription.members, isCounted ? 0 : listInstances(subscription, running).length);
  const service = getServiceName(subscription);
  const owner = directory.getOwner(service, subscription.pattern ?? subject);
  return { subject, service, ...owner, behind, unacked, members, offline, lost };
}

function listInstances(subscription: SubscriptionDetails, running: Snapshot['instances'] = []): SubscriptionInstance[] {
  return filterByOwner(running, subscription).flatMap((instance) => {
    const { clientId = '' } = instance;
    const own = findHandler(instance, subscription);
    if (own === undefined) return [];
    return { clientId, handler: own.handler, running: own.running, waiting: own.waiting, failing: own.failing };
  });
}

export function toFailingEventInfo(
  event: FailingEvent,
  { reportedAtMs = Date.now() }: Pick<Snapshot, 'reportedAtMs'>,
): FailingEventInfo {
  const { subject, sequence, state = 'failing', error, deliveries, maxDeliveries, retryInMs, canDeadLetter } = event;
  // `toJSON()` returns null for a time that cannot be represented.
  const retryAt = (retryInMs === undefined ? null : new Date(reportedAtMs + retryInMs).toJSON()) ?? undefined;
  const canRetry = isInLongBackoff(event);
  return { subject, sequence, state, error, deliveries, maxDeliveries, retryAt, canRetry, canDeadLetter };
}

const worstFirst: readonly SubscriptionState[] = ['losing', 'stalled', 'offline', 'failing', 'paused', 'behind', 'ok'];
const maxDatedRows = 20;

function getState(snapshot: Snapshot, subscription: SubscriptionDetails, failing: number): SubscriptionState {
  const { lost, isOffline, behind } = subscription;
  if (lost > 0) return 'losing';
  if (isPaused(snapshot, subscription)) return 'paused';
  if (findStall(snapshot, subscription) !== undefined) return 'stalled';
  if (findCrashLoop(snapshot, subscription) !== undefined) return 'failing';
  if (isOffline) return 'offline';
  // An earlier loss is shown for an hour, and must not hide what is wrong now.
  if (countLost(snapshot, subscription) > 0) return 'losing';
  if (failing > 0 || !findProblems(snapshot, subscription).every(isHandlerStall)) return 'failing';
  return behind > 0 || hasUnackedBacklog(subscription, snapshot.instances) ? 'behind' : 'ok';
}
