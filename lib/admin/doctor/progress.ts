import { setTimeout as sleep } from 'node:timers/promises';
import type { ChannelSource, SubscriptionDetails } from '../../core/reports/channel-info.js';
import { stallLimitMs } from '../../core/reports/problems.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { readConcurrency } from '../shared/channel-reader.js';
import { toKey } from './snapshot.js';

/**
 * Finds stalls from the broker's counters alone, for services that do not report their own: other clients, earlier
 * releases, and processes whose event loop is blocked.
 */
export class ProgressMonitor {
  /** Kept between calls, so that only the first has to wait. */
  private positions = new Map<string, { readonly position: string; readonly sinceMs: number }>();

  constructor(private readonly observeMs = 3_000) {}

  /** Returns the blocked subscriptions that stay open and do not move while they are observed. */
  async findStuck(
    source: ChannelSource,
    subscriptions: readonly SubscriptionDetails[],
  ): Promise<Set<SubscriptionDetails>> {
    const stuck = new Set(subscriptions.filter(isBlocked));
    const now = performance.now();
    this.positions = new Map(
      [...stuck].map((one) => {
        const known = this.positions.get(toKey(one));
        const position = toPosition(one);
        return [toKey(one), known?.position === position ? known : { position, sinceMs: now }];
      }),
    );
    const isUndecided = (one: SubscriptionDetails): boolean =>
      performance.now() - (this.positions.get(toKey(one))?.sinceMs ?? now) < this.observeMs;
    for (let open = [...stuck].filter(isUndecided); open.length > 0; open = [...stuck].filter(isUndecided)) {
      await sleep(this.observeMs / 6);
      await inParallel(open, readConcurrency, async (before) => {
        const unavailable: string[] = [];
        const channel = await source.channel(before.subject, (what) => void unavailable.push(what));
        const after = channel?.subscriptions.find((one) => toKey(one) === toKey(before));
        // A consumer whose servers are down is missing too, but has not closed.
        if (after === undefined && unavailable.length > 0) return;
        if (after === undefined || !isBlocked(after) || toPosition(after) !== toPosition(before)) stuck.delete(before);
      });
    }
    return stuck;
  }
}

/** A full window alone is normal for a service that is catching up, and a queue group on JetStream has no window. */
function isBlocked(subscription: SubscriptionDetails): boolean {
  const { isStalled, isOffline, pausedUntil, behind, redelivered = 0, sinceAckMs = Infinity, readers } = subscription;
  if (isOffline || pausedUntil !== undefined) return false;
  const limitMs = stallLimitMs(Math.max(...readers.map(({ ackWaitMs }) => ackWaitMs)));
  return (isStalled || (behind > 0 && redelivered > 0)) && sinceAckMs >= limitMs;
}

/** JetStream also sends new events when an ack wait expires, so only acks count there. */
function toPosition({ handledUpTo, lastSent, unacked }: SubscriptionDetails): string {
  return handledUpTo === undefined ? `${lastSent}/${unacked}` : String(handledUpTo);
}
