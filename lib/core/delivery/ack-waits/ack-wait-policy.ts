/**
 * When the ack wait of an event ends, the server may give the event to another instance. These are the rules for that:
 *
 * 1. A running event stays in this instance. If the broker can extend an ack wait, a run starts with a full one, and a
 *    long-running handler gets in-progress acks. Otherwise an event starts only if enough of its ack wait is left, and a
 *    run with `timeoutMs` that may outlast it claims the event, so that other instances skip it.
 * 2. A waiting event may move to another instance, unless that instance would have to wait too, as for a rate limit.
 * 3. A delivery that ran no handler does not count as a failure. Other instances still count it, unless a retry record,
 *    the event store or a handover corrects their count.
 * 4. A failed event waits on the server if the broker can delay a redelivery, and otherwise here.
 *
 * Each subscription has one policy: `ExtendableAckWait` on JetStream, and `FixedAckWait` on STAN.
 */
import { acksOnStart } from '../../options/ack-mode.js';
import { isSharedGroup } from '../../options/shared-group.js';
import { getConfiguredAckWaitMs } from '../../options/timeout.js';
import type { DeliveryPipelineSetup } from '../pipeline-setup.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * The decisions that the scheduler, the runner and the failure handler need on every broker. What only one broker can do
 * is declared on its subclass, and called only by the `DeliveryPipeline`.
 */
export abstract class AckWaitPolicy {
  /** Whether the server may give an event to another instance while this one is receiving. */
  readonly isShared: boolean;

  constructor(protected readonly setup: DeliveryPipelineSetup) {
    this.isShared = isSharedGroup(setup.options);
  }

  /** Whether a queued event may start now. */
  mayStart(event: TrackedEvent, nowMs: number): boolean {
    let requiredMs: number | undefined;
    if (acksOnStart(this.setup.options)) {
      // No other instance can have it, and its redelivery is skipped as handled.
      if (!this.isShared) return true;
      requiredMs = this.setup.ackOnStartReserveMs;
    }
    requiredMs ??= this.getRequiredMs(event, nowMs);
    return event.ackWaitLeftMs(nowMs) > requiredMs && !this.isRetired(event);
  }

  /** Whether the event came through an extra subscription that is closing, so that the server will redeliver it. */
  isRetired({ message }: TrackedEvent): boolean {
    return this.setup.isRetired?.(message) === true;
  }

  /** Whether enough ack wait is left to settle the event before the server may give it to another member. */
  isHeld(event: TrackedEvent): boolean {
    return event.ackWaitLeftMs(this.setup.clock.nowMs()) > this.marginMs;
  }

  /** How long a failed event can stay here before its next run would start too late. */
  getTimeForRetryMs(event: TrackedEvent): number {
    return event.ackWaitLeftMs(this.setup.clock.nowMs());
  }

  /** Call it when later events have to wait for the redelivery of an expired event. */
  onAwaited?(event: TrackedEvent): void;

  /** When the event's redelivery is due. Undefined unless a disconnect or a blocked process has delayed it. */
  getDelayedRedeliveryMs?(event: TrackedEvent, nowMs: number): number | undefined;

  /** The event's earlier failed deliveries, as far as the server knows. See contributing/event-path.md. */
  countEarlierFailures({ message, discounted, maxRunsBefore }: TrackedEvent): number {
    return Math.min(maxRunsBefore, message.redeliveryCount - discounted);
  }

  /** Whether the handler's events get in-progress acks. */
  abstract isExtending(): boolean;

  /**
   * Whether a deferred event may wait here for its retry. If not, it is left at its source without counting as a failure.
   * @param heldCount - how many events are waiting here for a retry
   */
  abstract holdDeferred(event: TrackedEvent, heldCount: number): boolean;

  /**
   * Leaves a failed event at its source.
   * @param delayMs - the time before its next run; undefined if that follows at the end of its ack wait
   */
  abstract leaveFailed(event: TrackedEvent, delayMs: number | undefined): Redelivery;

  /** Leaves an event at its source after a shutdown has aborted its run. */
  abstract leaveInterrupted(event: TrackedEvent): void;

  /** How much of its ack wait a queued event needs in order to start. */
  protected abstract getRequiredMs(event: TrackedEvent, nowMs: number): number;

  /** The time that is allowed for the network and for pauses of the process. */
  protected get marginMs(): number {
    return getConfiguredAckWaitMs(this.setup.options) / 10;
  }

  /** Whether an in-process retry starts on time. The failure policy has already checked that it then fits the ack wait. */
  protected isTimelyRetry({ tries, dueAtMs }: TrackedEvent, nowMs: number): boolean {
    return tries > 0 && nowMs - dueAtMs < this.marginMs / 2;
  }
}

/** How a failed event waits for its next delivery. */
export interface Redelivery {
  /** False if the server may redeliver it early, so that this instance has to enforce the delay. */
  readonly isDelayedByServer: boolean;
  /** Whether it still counts against `maxInFlight`. */
  readonly holdsCredit: boolean;
}
