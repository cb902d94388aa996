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
  /** The redeliveries that came too soon to have been with another member, and so have their whole ack wait. */
  private readonly directRenewals = new WeakSet<DriverMessage>();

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

  /** @param leftMs - what was left of the previous ack wait when this redelivery arrived */
  recordRenewal(message: DriverMessage, leftMs: number): void {
    if (leftMs > -handoverDelayMs) this.directRenewals.add(message);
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
      return Math.min(
        this.marginMs + (this.directRenewals.has(event.message) ? 0 : lostMs),
        options.ackWaitMs - this.marginMs,
      );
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

/** The time between a member's leaving and that redelivery. */
const handoverDelayMs = 100;

/** A slow run counts half as much 23 runs later. */
const decayPerRun = 0.97;
