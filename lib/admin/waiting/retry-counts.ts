import type { RetryRecord, StoredRetry } from '../../core/driver/waiting-stream.js';
import { getServiceName, isAcked } from '../../core/reports/channel-info.js';
import type { ChannelInfo, SubscriptionDetails } from '../../core/reports/channel-info.js';
import type { Session } from '../shared/session.js';

export interface SubscriptionRetries {
  /** Its events that have a retry record. */
  readonly count: number;
  /** The record of the latest failure. */
  readonly newest: RetryRecord | undefined;
  /** The record of one event. */
  read(sequence: number): Promise<StoredRetry | undefined>;
}

/**
 * Counts the retry records of a subscription, at a cost that does not depend on their number. Resolves with `undefined`
 * if its service has none, or the user may not read them.
 */
export async function countRetries(
  session: Session,
  { stream }: Pick<ChannelInfo, 'stream'>,
  subscription: SubscriptionDetails,
): Promise<SubscriptionRetries | undefined> {
  const name = subscription.readers[0]?.inbox;
  if (stream === undefined || name === undefined || subscription.unacked === 0) return undefined;
  const waiting = (await session.connect()).driver.getWaitingStream?.(getServiceName(subscription));
  const consumer = { stream, name };
  const state = await waiting?.inspect(consumer).catch(() => undefined);
  if (waiting === undefined || state === undefined) return undefined;
  const last = state.count > 0 ? await waiting.readLast(consumer).catch(() => undefined) : undefined;
  // A crash right after an ack leaves a record behind, and so does `forget`. The newest stands for all.
  const areLeftOver = last !== undefined && isAcked(subscription, last.record.sequence);
  return {
    count: areLeftOver ? 0 : state.count,
    newest: areLeftOver ? undefined : last?.record,
    read: (sequence) => waiting.readLast(consumer, sequence),
  };
}
