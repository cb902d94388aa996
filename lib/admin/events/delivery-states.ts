import type { FailingEvent, ReportedHandler } from '../../core/instances/instance-query.js';
import { getServiceName, isAcked } from '../../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { isSubscriptionFor } from '../doctor/reported-events.js';
import { toKey } from '../doctor/snapshot.js';
import { readConcurrency } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import type { InstanceReports } from '../shared/instances.js';
import { ignoreUnavailable } from '../shared/session.js';
import { countRetries } from '../waiting/retry-counts.js';

export type DeliveryState = 'acked' | Pick<FailingEvent, 'state' | 'deliveries' | 'error' | 'hasRecord' | 'retryInMs'>;

/** For each subscription, by sequence. An event whose state is unknown is left out. */
export type DeliveryStates = ReadonlyMap<SubscriptionDetails, ReadonlyMap<number, DeliveryState>>;

/**
 * Finds out what became of the events above the ack floor, about which the broker only says how many are unacked. Such
 * an event is acked if an instance remembers that, or if all unacked events have a retry record and it has none.
 */
export async function readDeliveryStates(
  context: AdminContext,
  channel: ChannelInfo,
  events: readonly StoredMessage[],
): Promise<DeliveryStates> {
  const { subject, subscriptions } = channel;
  const isOpen = (one: SubscriptionDetails, { sequence }: StoredMessage): boolean =>
    sequence <= one.lastSent && !isAcked(one, sequence);
  const open = events.filter((event) => subscriptions.some((one) => isOpen(one, event))).slice(0, maxQueriedEvents);
  // Waiting for the replies takes a second.
  if (open.length === 0) return new Map();
  const reports = await context.instances.query({
    subject,
    sequences: open.map(({ sequence }) => sequence),
    timestampsNs: open.map(({ timestampNs }) => timestampNs),
  });
  const entries = await inParallel(subscriptions, 8, async (one) => {
    const own = open.filter((event) => isOpen(one, event));
    return [one, await readStates(context, channel, one, own, reports)] as const;
  });
  return new Map(entries);
}

/** Keeps the query below the server's maximum payload. */
const maxQueriedEvents = 1_000;

async function readStates(
  { session }: AdminContext,
  channel: ChannelInfo,
  subscription: SubscriptionDetails,
  events: readonly StoredMessage[],
  reports: InstanceReports,
): Promise<Map<number, DeliveryState>> {
  const states = new Map<number, DeliveryState>();
  const handlers = findHandlers(reports, subscription);
  for (const event of reports.events) if (isSubscriptionFor(subscription, event)) states.set(event.sequence, event);
  for (const sequence of handlers.flatMap(({ acked = [] }) => acked)) states.set(sequence, 'acked');
  const rest = events.filter(({ sequence }) => states.get(sequence) !== 'acked');
  const readRecords = async (): Promise<void> => {
    const retries = rest.length === 0 ? undefined : await countRetries(session, channel, subscription);
    if (retries === undefined || retries.count === 0) return;
    const current = await (await session.channels()).channel(channel.subject, ignoreUnavailable);
    const { unacked } = current?.subscriptions.find((one) => toKey(one) === toKey(subscription)) ?? {};
    await inParallel(rest, readConcurrency, async ({ sequence, timestampNs }) => {
      const { record } = (await retries.read(sequence)) ?? {};
      const reported = states.get(sequence);
      if (record?.timestampNs === timestampNs) {
        const { failures: deliveries, error, retryAt } = record;
        states.set(sequence, reported ?? { deliveries, error, hasRecord: true, retryInMs: retryAt - Date.now() });
      } else if (unacked === retries.count) states.set(sequence, 'acked');
    });
  };
  // The user may lack the permission to read them.
  await readRecords().catch(() => undefined);
  return states;
}

/** Without a queue group, every instance gets the event, and only one of them has this subscription. */
function findHandlers({ instances }: InstanceReports, subscription: SubscriptionDetails): ReportedHandler[] {
  const { subject, pattern = subject, clientId } = subscription;
  return instances
    .filter((instance) => instance.clientId === (clientId ?? instance.clientId))
    .flatMap(({ handlers = [] }) => handlers)
    .filter((handler) => handler.service === getServiceName(subscription) && handler.subject === pattern);
}
