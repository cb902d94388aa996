import type { SubscriptionDetails } from '../../core/reports/channel-info.js';
import { formatBytes, formatCount } from '../../core/util/format.js';
import { ownStreams } from '../../drivers/jetstream/streams/own-stream-table.js';
import { isToolReader } from '../shared/internal-subscriptions.js';
import { findReported } from './reported-events.js';
import { nearLimit } from './snapshot.js';
import type { LimitedChannel, Observation, Snapshot } from './snapshot.js';
import { createPurposeFinder } from './streams.js';

/** Channels whose limit is about to drop unhandled events, or to reject new ones. */
export function checkChannelsAtRisk(snapshot: Snapshot): Observation[] {
  return listFullChannels(snapshot)
    .filter(({ isAtRisk }) => isAtRisk)
    .map(({ observation, limit, rejects }) => {
      const effect =
        rejects === undefined
          ? 'at the limit, the oldest events are dropped, handled or not'
          : `${rejects} are rejected`;
      return { ...observation, remedy: `${effect}: raise the limit`, advice: `${effect}: raise ${limit}` };
    });
}

/** Every channel with a limit on count or size ends up like this. */
export function checkHandledChannels(snapshot: Snapshot): Observation[] {
  const remedy =
    'the limit drops the oldest events, which no service is waiting for; raise it only to keep more history';
  return listFullChannels(snapshot)
    .filter(({ isAtRisk }) => !isAtRisk)
    .map(({ observation }) => ({ ...observation, remedy }));
}

/** A channel's usage of the limit that it is closest to, and where that limit is set. */
export function getUsage(channel: LimitedChannel): { share: number; what: string; limit: string } {
  const { events, bytes, limits, stream } = channel;
  const byCount = limits.maxEvents > 0 ? events / limits.maxEvents : 0;
  const bySize = limits.maxBytes > 0 ? bytes / limits.maxBytes : 0;
  const where = stream === undefined ? "in the server's store_limits" : `of the stream "${stream}"`;
  return byCount >= bySize
    ? { share: byCount, what: formatCount(events, 'event'), limit: `max_msgs ${where}` }
    : { share: bySize, what: formatBytes(bytes), limit: `max_bytes ${where}` };
}

export function formatPercent(share: number): string {
  return `${Math.round(share * 100)} %`;
}

interface FullChannel {
  readonly observation: Omit<Observation, 'remedy'>;
  readonly limit: string;
  readonly rejects: string | undefined;
  readonly isAtRisk: boolean;
}

function listFullChannels(snapshot: Snapshot): FullChannel[] {
  const getPurpose = createPurposeFinder(snapshot);
  return snapshot.channels.flatMap((channel) => {
    const { subject, firstSequence, lastSequence, subscriptions } = channel;
    const { share, what, limit } = getUsage(channel);
    if (share < nearLimit) return [];
    const purpose = getPurpose(subject);
    const ownRejects = purpose === undefined ? undefined : ownStreams[purpose].rejects;
    const rejects = ownRejects ?? (channel.rejectsWhenFull === true ? 'new events' : undefined);
    // The part of the limit that is taken by an unhandled event and everything after it.
    const isNear = (sequence: number): boolean =>
      (share * (lastSequence - sequence + 1)) / (lastSequence - firstSequence + 1) >= nearLimit;
    const isAtRisk =
      rejects !== undefined ||
      (snapshot.deadLetters.get(subject) ?? 0) > 0 ||
      subscriptions.some((one) => one.total > 0 && !isToolReader(one) && isNear(findOldestUnhandled(snapshot, one)));
    const observation = { subject, weight: share, finding: `${what}: ${formatPercent(share)} of the limit` };
    return { observation, limit, rejects, isAtRisk };
  });
}

/** STAN has no ack floor, so only the instances can name an unacked event that is far behind the others. */
function findOldestUnhandled(snapshot: Snapshot, subscription: SubscriptionDetails): number {
  const { lastSent, unacked, handledUpTo = lastSent - unacked } = subscription;
  const reported = findReported(snapshot, subscription).map(({ sequence }) => sequence);
  return Math.min((unacked > 0 ? handledUpTo : lastSent) + 1, ...reported);
}
