// Matches the failing events that instances report with the server's subscriptions and retry records.
import type { FailingEvent } from '../../core/instances/instance-query.js';
import { getServiceName, isAcked } from '../../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { readConcurrency } from '../shared/channel-reader.js';
import { isInternal } from '../shared/internal-subscriptions.js';
import type { Session } from '../shared/session.js';
import { countRetries } from '../waiting/retry-counts.js';
import type { SubscriptionRetries } from '../waiting/retry-counts.js';
import { findHandler, toKey } from './snapshot.js';
import type { Snapshot } from './snapshot.js';

export interface FailureReports extends Pick<Snapshot, 'failing' | 'instances' | 'retries' | 'reportedAtMs'> {
  readonly channels: readonly ChannelInfo[];
}

/** The events of a subscription that instances report. An instance does not learn that another has handled one since. */
export function findReported({ failing = [] }: FailureReports, subscription: SubscriptionDetails): FailingEvent[] {
  return failing.filter((event) => isSubscriptionFor(subscription, event) && !isAcked(subscription, event.sequence));
}

export function findSubscriptions({ channels }: FailureReports, event: FailingEvent): SubscriptionDetails[] {
  return channels.flatMap(({ subscriptions }) =>
    subscriptions.filter((subscription) => isSubscriptionFor(subscription, event)),
  );
}

export function isEventAcked(snapshot: FailureReports, event: FailingEvent): boolean {
  const own = findSubscriptions(snapshot, event);
  return own.length > 0 && own.every((subscription) => isAcked(subscription, event.sequence));
}

export function isSubscriptionFor(subscription: SubscriptionDetails, event: FailingEvent): boolean {
  const filter = subscription.pattern ?? subscription.subject;
  return getServiceName(subscription) === event.service && filter === (event.pattern ?? event.subject);
}

/** `retries` skips an event that is nearly due, and the dashboard shows a report for up to 30 s. */
export function isInLongBackoff({ hasRecord, retryInMs = 0 }: Pick<FailingEvent, 'hasRecord' | 'retryInMs'>): boolean {
  return hasRecord === true && retryInMs > 30_000;
}

/**
 * The unacked events that have failed. Retry records give the exact number. Without them it is the sum over the instances,
 * which list only some of their events.
 */
export function countFailing(snapshot: FailureReports, subscription: SubscriptionDetails): number {
  const listed = findReported(snapshot, subscription);
  const recorded = snapshot.retries?.get(toKey(subscription))?.count ?? 0;
  const counted = recorded > 0 || listed.length === 0 ? recorded : sumFailing(snapshot, subscription);
  return Math.min(subscription.unacked, Math.max(listed.length, counted));
}

function sumFailing({ instances = [] }: Pick<Snapshot, 'instances'>, subscription: SubscriptionDetails): number {
  return instances.reduce((sum, instance) => sum + (findHandler(instance, subscription)?.failing ?? 0), 0);
}

/**
 * Counts the retry records, and corrects the reports of instances with them: after an operator's retry, an instance
 * does not learn that another has handled its event.
 */
export async function readRetryCounts(
  session: Session,
  snapshot: FailureReports,
): Promise<Pick<Snapshot, 'retries' | 'failing'>> {
  const rows = snapshot.channels
    .flatMap((channel) => channel.subscriptions.map((subscription) => ({ channel, subscription })))
    .filter(({ subscription }) => subscription.unacked > 0 && !isInternal(subscription));
  const found = new Map<string, SubscriptionRetries>();
  const handled = new Set<FailingEvent>();
  await inParallel(rows, readConcurrency, async ({ channel, subscription }) => {
    const retries = await countRetries(session, channel, subscription).catch(() => undefined);
    if (retries === undefined) return;
    found.set(toKey(subscription), retries);
    if (sumFailing(snapshot, subscription) <= retries.count) return;
    const recorded = findReported(snapshot, subscription).filter(({ hasRecord }) => hasRecord === true);
    await Promise.allSettled(
      recorded.map(async (event) => {
        const record = await retries.read(event.sequence);
        if (record === undefined) handled.add(event);
      }),
    );
  });
  return { retries: found, failing: snapshot.failing?.filter((event) => !handled.has(event)) };
}
