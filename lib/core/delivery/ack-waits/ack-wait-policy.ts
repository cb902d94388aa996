/**
 * When the ack wait of an event ends, the server may give the event to another instance. These are the rules for that:
 *
 * 1. A running event is kept. If the broker can extend an ack wait, a run starts with a new one, and a handler that has
 *    asked for long runs gets in-progress acks. If it cannot, no run starts without its time left: its whole `timeoutMs` if
 *    `ackWaitMs` is at least as long, and otherwise what the recent runs took.
 * 2. A waiting event is shared with the other instances, unless it waits for something that they would wait for too.
 * 3. A delivery that ran no handler is no failure. Another instance knows that only from a retry record, the event store or
 *    a handover, and otherwise counts it.
 * 4. A failed event waits on the server if the broker can delay a redelivery, and otherwise here.
 *
 * Each subscription has one policy: `ExtendableAckWait` on JetStream, and `FixedAckWait` on STAN.
 */
import type { DriverMessage, ReleasedEvent } from '../../driver/driver.js';
import { isSharedGroup } from '../../options/shared-group.js';
import { getConfiguredAckWaitMs } from '../../options/timeout.js';
import type { DeliveryPipelineSetup } from '../pipeline-setup.js';
import type { RecordedFailure } from './retry-records.js';
import type { TrackedEvent } from '../tracked-event.js';

/** The optional methods are notifications, which a policy implements if its broker can act on them. */
export abstract class AckWaitPolicy {
  /** Whether the server may give an event to another instance while this one is receiving. */
  readonly isShared: boolean;

  constructor(protected readonly setup: DeliveryPipelineSetup) {
    this.isShared = isSharedGroup(setup.options);
  }

  /** Whether a queued event may start now. */
  mayStart(event: TrackedEvent, nowMs: number): boolean {
    return event.ackWaitLeftMs(nowMs) > this.getRequiredMs(event, nowMs) && !this.isRetired(event);
  }

  /** See `DeliveryPipelineSetup.isRetired`. */
  isRetired({ message }: TrackedEvent): boolean {
    return this.setup.isRetired?.(message) === true;
  }

  /** Whether it is certain that the server has not given the event to another member, and will not in the next moment. */
  isHeld(event: TrackedEvent): boolean {
    return event.ackWaitLeftMs(this.setup.clock.nowMs()) > this.marginMs;
  }

  /** How long a failed event can stay here before its next run would start too late. */
  getTimeForRetryMs(event: TrackedEvent): number {
    return event.ackWaitLeftMs(this.setup.clock.nowMs());
  }

  /** The event's earlier failed deliveries, as far as the server knows. See "Failure counts" in CONTRIBUTING.md. */
  countEarlierFailures({ message, renewals, maxRunsBefore }: TrackedEvent): number {
    return Math.min(maxRunsBefore, message.redeliveryCount - renewals);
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

  /** A delivery has begun, and the scheduler does not have it yet. */
  arrived?(event: TrackedEvent): void;

  /** The scheduler has the event. */
  entered?(event: TrackedEvent): void;

  /** A queued event starts. */
  started?(event: TrackedEvent, nowMs: number): void;

  /** An asynchronous run has succeeded. */
  succeeded?(tookMs: number): void;

  /** Call it before `leaveFailed()`, so that the next delivery finds the record. Never rejects. */
  recordFailure?(event: TrackedEvent, failure: RecordedFailure): Promise<void> | undefined;

  /** A shutdown has aborted the event's run. */
  interrupted?(event: TrackedEvent): void;

  /** A deferred event was redelivered before its time, and is skipped. */
  cameEarly?(event: TrackedEvent): void;

  /** Has the server redeliver these messages at once, in this order. */
  release?(messages: readonly DriverMessage[]): void;

  /** Another instance has released these events without running them. */
  releasedByPeer?(events: readonly ReleasedEvent[]): void;

  /** A throttle has begun. */
  throttled?(): void;

  reconnected?(): void;

  /** The session has closed. */
  close?(): void;

  /** How much of its ack wait a queued event needs in order to start. */
  protected abstract getRequiredMs(event: TrackedEvent, nowMs: number): number;

  /** The time that is allowed for the network and for pauses of the process. */
  protected get marginMs(): number {
    return getConfiguredAckWaitMs(this.setup.options) / 10;
  }

  /** The failure policy has found that a retry fits into the ack wait if it starts on time. */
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

/** How long after the end of the ack wait a redelivery may take to arrive. */
export const redeliveryDelayMs = 500;
