import type { DriverMessage } from '../../driver/driver.js';
import type { ClaimOutcome } from '../../instances/event-claims.js';
import { acksOnStart } from '../../options/ack-mode.js';
import { AckWaitPolicy } from './ack-wait-policy.js';
import type { Redelivery } from './ack-wait-policy.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * The policy for a broker that has neither in-progress acks nor naks. A queued event starts only if its ack wait has room
 * for the handler's recent runs. If it has no room for a whole `timeoutMs`, the event is also claimed; see `EventClaims`.
 *
 * Reopening the subscription is no way to renew an ack wait. With other members, each reopening fetches another window of
 * events. Without them, it postpones the redelivery of each unacked event by a further ack wait.
 */
export class FixedAckWait extends AckWaitPolicy {
  private slowestRunMs = 0;
  private areClaimsIgnored = false;
  private readonly claimedUntilMs = new WeakMap<TrackedEvent, number>();
  /** How much of its ack wait had elapsed when the event arrived, if it was redelivered to the same member. */
  private readonly lateByMs = new WeakMap<TrackedEvent, number>();

  isExtending(): boolean {
    return false;
  }

  holdDeferred(): boolean {
    return true;
  }

  leaveFailed(event: TrackedEvent): Redelivery {
    this.endClaim(event, 'failed');
    return { isDelayedByServer: false, holdsCredit: true };
  }

  /** The server redelivers the event when the subscription closes. */
  leaveInterrupted(event: TrackedEvent): void {
    this.endClaim(event, 'released');
  }

  override getTimeForRetryMs(event: TrackedEvent): number {
    return super.getTimeForRetryMs(event) - this.timeoutMs;
  }

  /** Whether the other members were asked to skip the event during its current run. */
  isClaimed(event: TrackedEvent): boolean {
    return this.setup.clock.nowMs() < (this.claimedUntilMs.get(event) ?? -Infinity);
  }

  /** While another member ignores claims, a queued event needs room for a whole `timeoutMs`. */
  setClaimsIgnored(areIgnored: boolean): void {
    this.areClaimsIgnored = areIgnored;
  }

  /**
   * A redelivery to the same member adds an ack wait to the previous deadline, however late it is [STAN-ACK-13]. So after a
   * resume, a restart or a missed timer, the server may pass the event to another member at any moment. Returns true in that
   * case, if events are acked on start. Call it before the event takes the message.
   */
  recordRedelivery(event: TrackedEvent, message: DriverMessage, nowMs: number): boolean {
    const { options } = this.setup;
    if (!this.isShared || !acksOnStart(options)) return false;
    const previous = event.message;
    // The count belongs to the group, so a gap in it means that another member has had the event.
    if (message.isResumed === true || message.redeliveryCount > previous.redeliveryCount + 1) {
      this.lateByMs.delete(event);
      return false;
    }
    const measuredMs = (this.lateByMs.get(event) ?? getLostMs(event)) - event.ackWaitLeftMs(nowMs);
    // A restart resets the count, redelivers early, and derives the deadline from the time of the publish.
    const isRestarted = message.redeliveryCount <= previous.redeliveryCount || measuredMs < -this.marginMs;
    const lateByMs = previous.isResumed === true || isRestarted ? Infinity : Math.max(0, measuredMs);
    this.lateByMs.set(event, lateByMs);
    return lateByMs > options.ackWaitMs * maxLateShare;
  }

  /** Call it when a queued event starts. */
  claimIfLate(event: TrackedEvent, nowMs: number): void {
    const { claims } = this.setup;
    const { pending, source } = event;
    if (claims === undefined || pending === undefined) return;
    // An earlier redelivery means that this instance has left the group, so another member should run the event.
    const fromMs = pending.ackDeadlineMs - this.marginMs - getLostMs(event);
    if (nowMs + this.timeoutMs < fromMs) return;
    const untilMs = nowMs + this.timeoutMs + this.marginMs;
    this.claimedUntilMs.set(event, untilMs);
    (source.claims ?? claims).claim(pending.message, { fromMs, untilMs });
  }

  endClaim({ pending, source }: TrackedEvent, outcome: ClaimOutcome): void {
    if (pending !== undefined) (source.claims ?? this.setup.claims)?.end(pending.message, outcome);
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
    const { options, claims } = this.setup;
    if (!this.isShared || this.isTimelyRetry(event, nowMs)) return event.tries > 0 ? this.timeoutMs : 0;
    const lostMs = getLostMs(event);
    // Only the ack has to be in time, however long the run takes.
    if (acksOnStart(options))
      return Math.min(this.marginMs + (this.lateByMs.get(event) ?? lostMs), options.ackWaitMs - this.marginMs);
    // Older releases and disconnected members miss a claim, so an ordinary run should not depend on it.
    if (event.tries === 0 && claims !== undefined && !this.areClaimsIgnored)
      return Math.min(this.slowestRunMs + lostMs, this.timeoutMs) + this.marginMs;
    const needsWholeTimeout = (event.tries > 0 || this.areClaimsIgnored) && this.timeoutMs > 0;
    const spareMs = options.ackWaitMs - (needsWholeTimeout ? this.timeoutMs : 0);
    const runMs = needsWholeTimeout ? this.timeoutMs : this.slowestRunMs;
    const marginMs = spareMs / 10;
    return Math.min(runMs + Math.max(marginMs, Math.min(lostMs, spareMs / 4)), options.ackWaitMs - marginMs);
  }

  /** 0 without the option. It is capped like the ack wait that contains it. */
  private get timeoutMs(): number {
    const { timeoutMs = 0, reservedMs = 0 } = this.setup.options;
    return Math.min(timeoutMs, reservedMs);
  }
}

/** How much of its ack wait may have elapsed before the event arrived. */
function getLostMs({ pending }: TrackedEvent): number {
  return pending?.message.redelivered === true ? lostInHandoverMs : 0;
}

/** STAN starts the ack wait of an event from a leaving member 1.1 s before it redelivers the event [STAN-QUEUE-3]. */
const lostInHandoverMs = 1_250;

/** An event that has lost more of its ack wait than this would rarely get a slot in the rest. */
const maxLateShare = 2 / 3;

/** A slow run counts half as much 23 runs later. */
const decayPerRun = 0.97;
