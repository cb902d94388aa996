import type { ResolvedSubscriptionOptions } from '../../options/subscription.js';
import { findBacklogId, isOutageError } from './outage-errors.js';

/**
 * Distinguishes a poison event from an outage of something that its handler depends on.
 *
 * An event past `maxDeliveries` is given up after three failures of its own. The following do not count as its own:
 * - a deferral by the handler;
 * - a failure that looks like an outage, if no other event has succeeded since the event last failed. It looks like one
 *   if `isOutageError()` is true, or if three different events have failed since the last success.
 *
 * A full publish buffer is no outage if the broker acks and the buffer has drained since the event last failed: the
 * event's own burst has filled it again. A buffer that stays full between deliveries is kept full by another publisher.
 */
export class OutageDetector {
  private successes = 0;
  private recoveries = 0;
  /** The events that have failed since the last success, including those given up. Holds at most three. */
  private readonly failedSequences = new Set<number>();
  private wasLastFailureOutage = false;
  private consecutiveFailures = 0;
  private lastFailureAtMs = -Infinity;
  private consecutiveReports = 0;
  private lastReportAtMs = -Infinity;
  private readonly requiredOwnFailures: number;
  private readonly outageThreshold: number;
  private readonly recoveryThreshold: number;

  constructor(
    private readonly options: Pick<ResolvedSubscriptionOptions, 'maxDeliveries' | 'ackWaitMs' | 'isOutage'>,
    private readonly now: () => number,
  ) {
    const { maxDeliveries = Infinity } = options;
    this.requiredOwnFailures = Math.min(poisonOwnFailures, maxDeliveries);
    this.outageThreshold = Math.max(outageEvents, Math.min(manyFailures, maxDeliveries));
    this.recoveryThreshold = Math.max(2, maxDeliveries / 2);
  }

  /**
   * Records a success. If the event had failed many times, as happens behind a rate limit, repeated failures are no
   * evidence of poison. The counts of all events then start over.
   */
  succeeded(failedBefore = 0): void {
    this.successes += 1;
    if (failedBefore >= this.recoveryThreshold) this.recoveries += 1;
    if (this.failedSequences.size > 0) this.failedSequences.clear();
    this.consecutiveFailures = 0;
    this.consecutiveReports = 0;
  }

  /** Records a failed run, and returns the event's updated tally. */
  assess({ sequence, errors, isExempt }: FailedRun, tally: FailureTally | undefined): FailureTally {
    const { successes, recoveries, failedSequences } = this;
    if (failedSequences.size < outageEvents) failedSequences.add(sequence);
    const previous = tally?.recoveries === recoveries ? tally : undefined;
    const hasOtherSucceeded = previous !== undefined && successes > previous.successes;
    const backlogId = findBacklogId(errors) ?? tally?.backlogId;
    const isBurst = tally !== undefined && backlogId !== tally.backlogId;
    const isOutage = (error: unknown): boolean => isOutageError(error, this.options.isOutage, isBurst);
    const isWidespread = failedSequences.size >= outageEvents && !isBurst;
    this.wasLastFailureOutage = !hasOtherSucceeded && (isWidespread || errors.some(isOutage));
    const isOwn = !isExempt && !this.wasLastFailureOutage;
    return { successes, recoveries, backlogId, ownFailures: (previous?.ownFailures ?? 0) + (isOwn ? 1 : 0) };
  }

  /** Records that a failed event was left for redelivery. */
  recordFailedDelivery(): void {
    this.consecutiveFailures += 1;
    this.lastFailureAtMs = this.now();
  }

  /** Whether `maxDeliveries` applies to the event. */
  isAtFault({ ownFailures }: FailureTally): boolean {
    return ownFailures >= this.requiredOwnFailures;
  }

  /** Whether events keep failing and the last failure was treated as an outage. */
  isOutage(): boolean {
    return (
      this.wasLastFailureOutage &&
      this.consecutiveFailures >= this.outageThreshold &&
      this.now() - this.lastFailureAtMs < this.options.ackWaitMs * 2
    );
  }

  /** Throttles logging: after ten failures without a success, returns false only once per ack wait. */
  isRepeated(): boolean {
    this.consecutiveReports += 1;
    if (this.consecutiveReports <= manyFailures) return false;
    const now = this.now();
    if (now - this.lastReportAtMs < this.options.ackWaitMs) return true;
    this.lastReportAtMs = now;
    return false;
  }
}

interface FailedRun {
  readonly sequence: number;
  /** The error, and any that an exception filter or interceptor replaced. */
  readonly errors: readonly unknown[];
  /** True if the handler deferred the event, or never started because the event store is down. */
  readonly isExempt: boolean;
}

/** Evidence that a failed event is poison. */
export interface FailureTally {
  readonly ownFailures: number;
  /** The detector's counters at the event's last failure. */
  readonly successes: number;
  readonly recoveries: number;
  /** The last backlog in the publish buffer that has failed the event. */
  readonly backlogId: number | undefined;
}

/** More than one, since a dependency may come back for only a moment. */
const poisonOwnFailures = 3;

/** An outage is assumed once this many events have failed without a success, unless a burst of publishes caused it. */
const outageEvents = 3;

const manyFailures = 10;
