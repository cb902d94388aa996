import type { DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import type { StanRateLimiter } from '../../core/options/server-and-client.js';
import { watchSocketReads } from '../../core/util/socket-reads.js';
import { findOldEvents } from '../diagnostics/old-events.js';
import { defaultStanCronRules } from '../handlers/resolve-store.js';
import type { StanCronRules } from '../handlers/resolve-store.js';

/** The margins and checks with which a server allows for real time and a real network. The test harness passes its own. */
export interface ServerTuning {
  /** Replaces the driver's own margins. */
  readonly driverMargins: Pick<DriverSubscriptionRequest, 'redeliveryMarginMs' | 'maxHoldMs'>;
  /** See `DeliveryPipelineSetup`. */
  readonly ackOnStartReserveMs: number | undefined;
  /** How long a drain waits for acks after the last run. */
  readonly drainAckGraceMs: number;
  /** How long the start of a schedule waits for the broker and for other instances. */
  readonly cronReplyTimeoutMs: number;
  readonly stanCronRules: StanCronRules;
  /** Whether acks may share a socket write; see `DeliveryPipeline.mayDelayAck()`. */
  readonly delaysAcks: boolean;
  /** Checks the connection before a queued event starts. Without it, the connection counts as reliable. */
  readonly ping:
    ((subscription: DriverSubscription | undefined, message: DriverMessage) => Promise<boolean>) | undefined;
  /** Returns the limiter to use for an entry of the option `rateLimiters`. */
  readonly getLimiter: (given: StanRateLimiter) => StanRateLimiter;
  readonly watchSocketReads: (closed: AbortSignal) => (() => number) | undefined;
  readonly findOldEvents: typeof findOldEvents;
}

/** How long a pause or a drain waits for acks after the last run. It is short, since the app may never send them. */
export const manualAckGraceMs = 1_000;

export const defaultTuning: ServerTuning = {
  driverMargins: {},
  ackOnStartReserveMs: undefined,
  drainAckGraceMs: manualAckGraceMs,
  cronReplyTimeoutMs: 1_000,
  stanCronRules: defaultStanCronRules,
  delaysAcks: true,
  ping: async (subscription, message) => subscription !== undefined && (await subscription.ping?.(message)) !== false,
  getLimiter: (given) => given,
  watchSocketReads,
  findOldEvents,
};
