import { setTimeout as sleep } from 'node:timers/promises';
import type { ChannelInfo, ChannelSource, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { readConcurrency } from '../shared/channel-reader.js';
import { ignoreUnavailable } from '../shared/session.js';
import type { ReadEventTime } from './event-times.js';
import { hasUnackedBacklog, toKey } from './snapshot.js';
import type { Snapshot } from './snapshot.js';

/**
 * Finds backlogs that keep growing: the oldest event has waited for an ack wait, and the backlog has grown in
 * both halves of the time for which it was observed. A burst that is being worked off does not count.
 */
export class GrowthMonitor {
  /** The last minute, so that only the first call has to wait. */
  private samples = new Map<string, Sample[]>();

  constructor(private readonly observeMs = 3_000) {}

  /** Returns the growth of each such backlog by its `toKey()`, in events a second. */
  async findGrowing(
    source: ChannelSource,
    channels: readonly ChannelInfo[],
    readTime: ReadEventTime,
    replies?: Promise<Snapshot['instances']>,
  ): Promise<Map<string, number>> {
    const readAtMs = performance.now();
    const instances = await replies;
    const rows = channels
      .flatMap((channel) => channel.subscriptions.map((subscription) => ({ channel, subscription })))
      .filter(
        ({ channel, subscription: one }) =>
          (one.behind > 0 || hasUnackedBacklog(one, instances)) &&
          (!one.isOffline || one.unacked > 0) &&
          channel.isView !== true,
      )
      .sort((one, other) => other.subscription.total - one.subscription.total)
      .slice(0, readConcurrency);
    const earlier = this.samples;
    this.samples = new Map();
    const growing = new Map<string, number>();
    await inParallel(rows, readConcurrency, async ({ channel, subscription }) => {
      const key = toKey(subscription);
      let last: Sample = { atMs: readAtMs, total: subscription.total };
      const samples = [...(earlier.get(key) ?? []).filter(({ atMs }) => last.atMs - atMs < windowMs), last];
      this.samples.set(key, samples);
      const { lastSent, handledUpTo = lastSent } = subscription;
      const position = hasUnackedBacklog(subscription, instances) ? handledUpTo : lastSent;
      const oldest = await readTime(channel, Math.max(position + 1, channel.firstSequence));
      const ackWaitMs = Math.min(windowMs, subscription.readers[0]?.ackWaitMs ?? 0);
      if (oldest === undefined || Date.now() - oldest.getTime() < Math.max(minLagMs, ackWaitMs)) return;
      const [first = last] = samples;
      while (samples.length < 3 || last.atMs - first.atMs < this.observeMs) {
        await sleep(this.observeMs / 2);
        const { subscriptions = [] } = (await source.channel(channel.subject, ignoreUnavailable)) ?? {};
        samples.push((last = takeSample(subscriptions.find((one) => toKey(one) === key) ?? subscription)));
        if (last.total <= first.total) return;
      }
      const middle = samples[Math.floor(samples.length / 2)] ?? last;
      if (first.total < middle.total && middle.total < last.total)
        growing.set(key, ((last.total - first.total) / (last.atMs - first.atMs)) * 1_000);
    });
    return growing;
  }
}

interface Sample {
  readonly atMs: number;
  readonly total: number;
}

const windowMs = 60_000;
const minLagMs = 10_000;

const takeSample = ({ total }: SubscriptionDetails): Sample => ({ atMs: performance.now(), total });
