import { types } from 'node:util';

import { NewerEventVersionError } from '../errors/delivery.js';
import { isError, ignoreRejection } from '../errors/describe.js';
import type { ResolvedSubscriptionOptions } from '../options/subscription.js';
import { backoffDelayMs } from '../util/backoff.js';
import { tryInspect, classifyFailure } from './failures/classify-failure.js';
import type { FailureClassifier, Thrown } from './failures/classify-failure.js';

/** Decides what follows a failure: another run here, the dead-letter subject, or the server's redelivery. */
export class FailurePolicy {
  constructor(
    private readonly options: Pick<ResolvedSubscriptionOptions, 'retry' | 'maxDeliveries' | 'backoffMs' | 'deadLetter'>,
    private readonly classifier: FailureClassifier,
    private readonly random: () => number = Math.random,
  ) {}

  decide(failed: FailedDelivery): FailureDecision {
    const failure = classifyFailure(failed, this.classifier);
    if (failure.kind === 'final') return this.stopTrying();
    const deferMs = failure.kind === 'deferred' ? failure.afterMs : undefined;
    if (deferMs === undefined && failed.announcedAsLast !== true) {
      const afterMs = this.nextRetryMs(failed);
      if (afterMs !== undefined) return { action: 'retry', afterMs };
    }
    if (failure.kind === 'storeUnavailable') return { action: 'leave' };
    const { maxDeliveries, backoffMs } = this.options;
    // A replayed event's earlier deliveries do not count again.
    const deliveries = failed.isReplayed === true ? failed.attempts : failed.deliveries;
    const isUsedUp = maxDeliveries !== undefined && deliveries >= maxDeliveries && failed.isAtFault !== false;
    const endsReplay = failed.isReplayed === true && (backoffMs !== undefined || deferMs === undefined);
    const isCounted = failure.kind !== 'deferred' || failure.isUncounted !== true;
    // If `isLastAttempt()` returned false, the handler expects another run, so it gets one more delivery.
    if (isCounted && (isUsedUp || endsReplay))
      return failed.announcedAsLast === false ? leave(deferMs) : this.stopTrying();
    if (backoffMs !== undefined && !endsReplay) return leave(deferMs ?? backoffMs[deliveries - 1] ?? 0);
    if (deferMs === undefined) return { action: 'leave' };
    if (failed.mayRetryHere && (failed.isReplayed === true || leavesTimeToRun(deferMs, failed.ackWaitLeftMs)))
      return { action: 'retry', afterMs: deferMs };
    return leave(deferMs);
  }

  /**
   * Whether an ordinary error in the current run would end the event's deliveries.
   * @param run - for a replayed event, `deliveries` counts those of the replay
   */
  isLastAttempt(run: Omit<FailedDelivery, keyof Thrown>): boolean {
    const { retry, maxDeliveries = Infinity } = this.options;
    const limit = run.isReplayed === true ? 1 : maxDeliveries;
    // Promise no retry past the limit. A handler that is always too slow for its retry would be redelivered forever.
    if (run.deliveries > limit) return true;
    if (retry !== undefined && run.mayRetryHere && run.attempts < retry.attempts) {
      // Without jitter the delay is the longest possible one, so the promised retry normally takes place.
      const afterMs = backoffDelayMs({ ...retry, jitter: 0 }, run.attempts);
      if (leavesTimeToRun(afterMs, run.ackWaitLeftMs)) return false;
    }
    return run.deliveries === limit;
  }

  private stopTrying(): FailureDecision {
    return this.options.deadLetter === undefined ? { action: 'giveUp' } : { action: 'deadLetter' };
  }

  private nextRetryMs(failed: FailedDelivery): number | undefined {
    const { retry } = this.options;
    if (retry === undefined || !failed.mayRetryHere || failed.attempts >= retry.attempts) return undefined;
    // Retrying cannot help a process that does not know the event's version.
    if (isError(failed.error) && failed.error instanceof NewerEventVersionError) return undefined;
    // If `retryOn` throws or returns a promise, leave the event for redelivery.
    if (!isTruthySync(tryInspect(() => retry.retryOn(failed.error)))) return undefined;
    const afterMs = backoffDelayMs(retry, failed.attempts, this.random);
    return leavesTimeToRun(afterMs, failed.ackWaitLeftMs) ? afterMs : undefined;
  }
}

export interface FailedDelivery extends Thrown {
  /** Failed deliveries, including this one. */
  readonly deliveries: number;
  /** The runs that count against `retry.attempts`. */
  readonly attempts: number;
  /** Time until the server redelivers the event. */
  readonly ackWaitLeftMs: number;
  /** False while stopping: nothing new is started. */
  readonly mayRetryHere: boolean;
  /** False if the failures may be due to an outage. Then `maxDeliveries` does not apply. */
  readonly isAtFault?: boolean;
  /** True for a replayed dead letter, which is dead-lettered again unless it is retried in the process. */
  readonly isReplayed?: boolean;
  /** What `isLastAttempt()` last returned to the handler in this run. */
  readonly announcedAsLast?: boolean | undefined;
}

export type FailureDecision =
  | { readonly action: 'retry'; readonly afterMs: number }
  | { readonly action: 'deadLetter' }
  | { readonly action: 'giveUp' }
  | { readonly action: 'leave'; readonly notBeforeMs?: number };

function leave(notBeforeMs: number | undefined): FailureDecision {
  return notBeforeMs === undefined ? { action: 'leave' } : { action: 'leave', notBeforeMs };
}

/** The fraction of the ack wait that may be spent waiting. The rest is reserved for the run and its ack. */
const maxWaitRatio = 0.75;

/**
 * Whether an event may wait here for its next run. If the run ended after the ack wait, another member of the queue group
 * would handle the event too.
 */
export function leavesTimeToRun(waitMs: number, ackWaitMs: number): boolean {
  return waitMs <= ackWaitMs * maxWaitRatio;
}

/** A promise counts as false: it resolves too late, and its rejection must not crash the process. */
function isTruthySync(result: unknown): boolean {
  ignoreRejection(result);
  return !types.isPromise(result) && Boolean(result);
}
