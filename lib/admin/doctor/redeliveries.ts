import type { FailingEvent } from '../../core/instances/instance-query.js';
import { maxReportedPerHandler } from '../../core/instances/instance-query.js';
import { covers, overlaps } from '../../core/options/subject-patterns.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { SubscriptionDetails } from '../../core/reports/channel-info.js';
import { formatCount, formatGroup } from '../../core/util/format.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { RedeliveryList, RedeliveryQuery } from '../api/retries.js';
import {
  countFailing,
  findSubscriptions,
  isEventAcked,
  isSubscriptionFor,
  readRetryCounts,
} from './reported-events.js';
import type { FailureReports } from './reported-events.js';
import { findHandler, toKey } from './snapshot.js';
import { toFailingEventInfo } from './subscriptions.js';
import * as is from '../shared/arguments.js';
import { readConcurrency } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { Failures } from '../shared/failures.js';
import { isInternal } from '../shared/internal-subscriptions.js';
import { readChannels } from '../shared/session.js';

/** Lists the events that the overview counts as failing and that have no retry record. It uses the overview's rules. */
export async function listRedeliveries(context: AdminContext, query: RedeliveryQuery): Promise<RedeliveryList> {
  is.assertArguments('redeliveries', query, { service: is.text, subject: is.pattern });
  const { service: name, subject: pattern = '>' } = query;
  const failures = new Failures();
  const reports = await readReports(context, failures);
  const { channels, instances, failing = [] } = reports;
  const directory = await context.directory.read({ name, channels, instances });
  const reported = failing.filter(
    (event) => directory.matches(name, event.service, event.subject) && !isEventAcked(reports, event),
  );
  const isRecorded = await inParallel(reported, readConcurrency, (event) => hasRetryRecord(reports, event));
  const events = reported.filter((_event, index) => isRecorded[index] === false);

  const warnings = failures.list.map(({ message }) => `the list may be incomplete or outdated: ${message}`);
  for (const subscription of channels.flatMap(({ subscriptions }) => subscriptions)) {
    const [service, { subject }] = [getServiceName(subscription), subscription];
    if (isInternal(subscription) || !overlaps(pattern, subject) || !directory.matches(name, service, subject)) continue;
    const unlisted = describeUnlisted(reports, subscription, events);
    const group = formatGroup({ service, ...directory.getOwner(service, subject) });
    if (unlisted !== undefined) warnings.push(`"${group}" on "${subject}" has ${unlisted}`);
  }
  const items = events
    .filter(({ subject }) => covers(pattern, subject))
    .map((event) => ({
      service: event.service,
      ...directory.getOwner(event.service, event.subject),
      ...toFailingEventInfo(event, reports),
    }))
    .sort((one, other) => one.service.localeCompare(other.service) || one.subject.localeCompare(other.subject));
  return {
    items: await context.masks.map(items, (item, mask) => ({ ...item, error: mask.error(item.error) })),
    warnings,
  };
}

/** The instances reply even if the channels cannot be listed, as on STAN without its monitoring port. */
async function readReports(context: AdminContext, failures: Failures): Promise<FailureReports> {
  const { session } = context;
  await session.connect();
  const reportedAtMs = Date.now();
  const { events: failing, instances } = await context.instances.query();
  const channels = await failures.attempt('broker', 'the subscriptions', async () =>
    readChannels(await session.channels(), failures.onUnavailable),
  );
  const reports = { channels: channels ?? [], failing, instances, reportedAtMs };
  return { ...reports, ...(await readRetryCounts(session, reports)) };
}

/** An instance mentions the record only of a deferred event. */
async function hasRetryRecord(reports: FailureReports, event: FailingEvent): Promise<boolean> {
  if (event.hasRecord === true) return true;
  const [retries] = findSubscriptions(reports, event).flatMap((found) => reports.retries?.get(toKey(found)) ?? []);
  if (retries === undefined || retries.count === 0) return false;
  return (await retries.read(event.sequence).catch(() => undefined)) !== undefined;
}

function describeUnlisted(
  reports: FailureReports,
  subscription: SubscriptionDetails,
  events: readonly FailingEvent[],
): string | undefined {
  const recorded = reports.retries?.get(toKey(subscription))?.count ?? 0;
  const known = recorded + events.filter((event) => isSubscriptionFor(subscription, event)).length;
  const hasReplied = reports.instances?.some((instance) => findHandler(instance, subscription) !== undefined) === true;
  const count = (hasReplied ? countFailing(reports, subscription) : subscription.unacked) - known;
  if (count <= 0) return undefined;
  return hasReplied
    ? `${formatCount(count, 'more failing event')}; an instance lists at most ${maxReportedPerHandler} per handler`
    : `${formatCount(count, 'unacked event')} that may have failed; none of its instances has replied`;
}
