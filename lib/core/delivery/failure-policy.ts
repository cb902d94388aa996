import { types } from 'node:util';

import { backoffDelayMs } from '../backoff.js';
import { isError, ignoreRejection } from '../errors/describe.js';
import { NewerEventVersionError } from '../errors/delivery.js';
import type { ResolvedSubscriptionOptions } from '../options/subscription.js';
import { tryInspect, classifyFailure } from './classify-failure.js';
import type { FailureClassifier, Thrown } from './classify-failure.js';
import type { Suspicion } from './outage-detector.js';

/** Decides what follows a failure: another run here, the dead-letter subject, or the server's redelivery. */
export class FailurePolicy {
  constructor(
    private readonly options: Pick<ResolvedSubscriptionOptions, 'retry' | 'maxDeliveries' | 'deadLetter'>,
    private readonly classifier: FailureClassifier,
    private readonly random: () => number = Math.random,
  ) {}

  decide(failed: FailedDelivery): FailureDecision {
    const failure = classifyFailure(failed, this.classifier);
    if (failure.is === 'final') return this.stopTrying();
    const laterMs = failure.is === 'later' ? failure.afterMs : undefined;
    if (laterMs === undefined) {
      const afterMs = this.nextRetryMs(failed);
      if (afterMs !== undefined) return { action: 'retry', afterMs };
    }
    if (failure.is === 'storeAway') return { action: 'leave' };
    const { maxDeliveries } = this.options;
    // A replayed event has had its deliveries before.
    const deliveries = failed.isReplayed === true ? failed.tries : failed.deliveries;
    if (maxDeliveries !== undefined && deliveries >= maxDeliveries && failed.isAtFault !== false)
      return this.stopTrying();
    if (laterMs === undefined) return failed.isReplayed === true ? this.stopTrying() : { action: 'leave' };
    if (failed.mayRetryHere && (failed.isReplayed === true || leavesTimeToRun(laterMs, failed.ackWaitLeftMs)))
      return { action: 'retry', afterMs: laterMs };
    return { action: 'leave', notBeforeMs: laterMs };
  }

  private stopTrying(): FailureDecision {
    return this.options.deadLetter === undefined ? { action: 'giveUp' } : { action: 'deadLetter' };
  }

  private nextRetryMs(failed: FailedDelivery): number | undefined {
    const { retry } = this.options;
    if (retry === undefined || !failed.mayRetryHere || failed.tries >= retry.attempts) return undefined;
    // This process does not learn a newer version by waiting.
    if (isError(failed.error) && failed.error instanceof NewerEventVersionError) return undefined;
    // If `retryOn` gives no clear yes, only the server delivers again.
    if (!isTruthySync(tryInspect(() => retry.retryOn(failed.error)))) return undefined;
    const afterMs = backoffDelayMs(retry, failed.tries, this.random);
    return leavesTimeToRun(afterMs, failed.ackWaitLeftMs) ? afterMs : undefined;
  }
}

export interface FailedDelivery extends Thrown {
  /** Failed deliveries, including this one. */
  readonly deliveries: number;
  /** How often the handler was started in this delivery. */
  readonly tries: number;
  /** Time until the server sends the event again. */
  readonly ackWaitLeftMs: number;
  /** False while stopping: nothing new is started. */
  readonly mayRetryHere: boolean;
  /** False if the event is not known to be the reason, so that it is not given up for its number of deliveries. */
  readonly isAtFault?: boolean;
  /** True for a dead letter that is replayed: it is one again, unless it is to run again here. */
  readonly isReplayed?: boolean;
}

export type FailureDecision =
  | { readonly action: 'retry'; readonly afterMs: number }
  | { readonly action: 'deadLetter' }
  | { readonly action: 'giveUp' }
  | { readonly action: 'leave'; readonly notBeforeMs?: number };

/** Which part of the ack wait may pass before a run. The rest is for the run and its ack. */
const maxWaitRatio = 0.75;

/**
 * Whether an event may wait here for its next run. If the run ended after the ack wait, another member of the queue group
 * would handle the event too.
 */
export function leavesTimeToRun(waitMs: number, ackWaitMs: number): boolean {
  return waitMs <= ackWaitMs * maxWaitRatio;
}

/** A promise is no answer: it comes too late, and its rejection must not end the process. */
function isTruthySync(result: unknown): boolean {
  ignoreRejection(result);
  return !types.isPromise(result) && Boolean(result);
}

/** What this process remembers of a message whose handler has failed. */
export interface Failure {
  readonly timestampNs: number;
  /** Failed deliveries by the count of this process or of the server. */
  readonly deliveries: number;
  /** Deliveries that the server has counted while the message only waited here for its start. */
  readonly renewals: number;
  /** The earliest time for the next run, by the delivery clock. */
  readonly notBeforeMs: number | undefined;
  /** The wait that the handler asked for, whether the server or this process keeps it. Unit: milliseconds. */
  readonly laterMs: number | undefined;
  /**
   * This process does not run it again: it is not retriable or out of deliveries, and there is no dead-letter subject.
   */
  readonly givenUp: boolean;
  /** Why it was given up. The server still delivers it, and each time the reason is reported again. */
  readonly error: unknown;
  /** With the option `sparesOutages`. */
  readonly suspicion?: Suspicion | undefined;
  /** If it has not come again by then, another member of the queue group has it. */
  openUntilMs: number;
}

/** How long an unacked event may take to come again, after its ack wait or the later moment that its handler asked for. */
export function redeliveryTimeoutMs(ackWaitMs: number, laterMs = 0): number {
  return ackWaitMs * 2 + laterMs;
}

/** Remembers the failures of a message across its deliveries. Bounded: it forgets the oldest first. */
export class FailureMemory {
  private readonly failures = new Map<number, Failure>();

  constructor(private readonly capacity: number) {}

  get(sequence: number, timestampNs: number): Failure | undefined {
    const failure = this.failures.get(sequence);
    return failure?.timestampNs === timestampNs ? failure : undefined;
  }

  set(sequence: number, failure: Failure): void {
    this.failures.delete(sequence);
    if (this.failures.size >= this.capacity) {
      const oldest = this.failures.keys().next();
      if (!oldest.done) this.failures.delete(oldest.value);
    }
    this.failures.set(sequence, failure);
  }

  /** Whether at least so many events are left for the server to send again here. */
  hasOpen(count: number, nowMs: number): boolean {
    if (this.failures.size < count) return false;
    let found = 0;
    for (const { openUntilMs } of this.failures.values()) {
      if (openUntilMs > nowMs) found += 1;
      if (found >= count) return true;
    }
    return false;
  }

  delete(sequence: number): void {
    // Hot path: nearly always empty.
    if (this.failures.size > 0) this.failures.delete(sequence);
  }
}
