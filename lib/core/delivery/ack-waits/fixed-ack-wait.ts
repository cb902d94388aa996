import { needsWholeTimeout } from '../../options/timeout.js';
import { AckWaitPolicy } from './ack-wait-policy.js';
import type { Redelivery } from './ack-wait-policy.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * The policy for a broker that has neither in-progress acks nor naks. A queued event starts only if its ack wait has room
 * for the run: for `timeoutMs` (see `needsWholeTimeout()`), or else for as long as the handler's recent runs took.
 */
export class FixedAckWait extends AckWaitPolicy {
  private slowestRunMs = 0;

  isExtending(): boolean {
    return false;
  }

  holdDeferred(): boolean {
    return true;
  }

  leaveFailed(): Redelivery {
    return { isDelayedByServer: false, holdsCredit: true };
  }

  leaveInterrupted(): void {
    // The server redelivers the event when the subscription closes.
  }

  override getTimeForRetryMs(event: TrackedEvent): number {
    return super.getTimeForRetryMs(event) - this.timeoutMs;
  }

  /**
   * Records the duration of a successful run. A run that exceeds the ack wait is ignored, since no earlier start would help.
   * So are runs with `version`: they include the wait for a predecessor, and the event store prevents a second run.
   */
  recordRunTime(tookMs: number): void {
    const { ackWaitMs, version } = this.setup.options;
    if (tookMs < ackWaitMs && version === undefined)
      this.slowestRunMs = Math.max(tookMs, this.slowestRunMs * decayPerRun);
  }

  protected getRequiredMs(event: TrackedEvent, nowMs: number): number {
    const { options } = this.setup;
    if (!this.isShared || this.isTimelyRetry(event, nowMs)) return event.tries > 0 ? this.timeoutMs : 0;
    const isWhole = needsWholeTimeout(options) || (event.tries > 0 && this.timeoutMs > 0);
    const spareMs = options.ackWaitMs - (isWhole ? this.timeoutMs : 0);
    const lostMs = event.pending?.message.redelivered === true ? Math.min(lostInHandoverMs, spareMs / 4) : 0;
    const runMs = isWhole ? this.timeoutMs : this.slowestRunMs;
    const marginMs = spareMs / 10;
    return Math.min(runMs + Math.max(marginMs, lostMs), options.ackWaitMs - marginMs);
  }

  /** 0 without the option. It is capped like the ack wait that contains it. */
  private get timeoutMs(): number {
    const { timeoutMs = 0, reservedMs = 0 } = this.setup.options;
    return Math.min(timeoutMs, reservedMs);
  }
}

/** STAN starts the ack wait of an event from a leaving member 1.1 s before it redelivers the event [STAN-QUEUE-3]. */
const lostInHandoverMs = 1_250;

/** A slow run counts half as much 23 runs later. */
const decayPerRun = 0.97;
