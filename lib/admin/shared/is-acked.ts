import type { SubscriptionFacts } from '../../core/channel-info.js';

/** Whether a subscription is known to have acked a sequence. STAN only shows that if it has nothing unacked. */
export function isAcked({ lastSent, unacked, handledUpTo = 0 }: SubscriptionFacts, sequence: number): boolean {
  return sequence <= lastSent && (unacked === 0 || sequence <= handledUpTo);
}
