import { maxWholeSecondsMs } from './bounds.js';
import type { ResolvedSubscriptionOptions } from './subscription.js';

/**
 * For a broker without in-progress acks, lengthens the ack wait by `timeoutMs`. Everything that depends on when the server
 * redelivers then reads `ackWaitMs` as usual.
 */
export function reserveTimeout(options: ResolvedSubscriptionOptions): ResolvedSubscriptionOptions {
  const { timeoutMs, ackWaitMs } = options;
  if (timeoutMs === undefined) return options;
  const reservedMs = Math.min(Math.ceil(timeoutMs / 1_000) * 1_000, maxWholeSecondsMs - ackWaitMs);
  return Object.freeze({ ...options, ackWaitMs: ackWaitMs + reservedMs, reservedMs });
}

/** `ackWaitMs` as the app has set it. */
export function getConfiguredAckWaitMs({ ackWaitMs, reservedMs = 0 }: ResolvedSubscriptionOptions): number {
  return ackWaitMs - reservedMs;
}
