import type { ClaimOutcome } from '../../instances/event-claims.js';
import type { DeliveryPipelineSetup } from '../pipeline-setup.js';
import type { TrackedEvent } from '../tracked-event.js';
import { getHandoverLossMs } from './redelivery-timing.js';

/** Claims an event that starts without room for a whole `timeoutMs`, so that other members skip it; see `EventClaims`. */
export class RunClaims {
  private readonly claimedUntilMs = new WeakMap<TrackedEvent, number>();

  constructor(
    private readonly setup: Pick<DeliveryPipelineSetup, 'claims' | 'clock'>,
    private readonly timeoutMs: number,
    private readonly marginMs: number,
  ) {}

  claimIfLate(event: TrackedEvent, nowMs: number): void {
    const { claims } = this.setup;
    const { pending, source } = event;
    if (claims === undefined || pending === undefined) return;
    // An earlier redelivery means that this instance has left the group, so another member should run the event.
    const fromMs = pending.ackDeadlineMs - this.marginMs - getHandoverLossMs(event);
    if (nowMs + this.timeoutMs < fromMs) return;
    const untilMs = nowMs + this.timeoutMs + this.marginMs;
    this.claimedUntilMs.set(event, untilMs);
    (source.claims ?? claims).claim(pending.message, { fromMs, untilMs });
  }

  isClaimed(event: TrackedEvent): boolean {
    return this.setup.clock.nowMs() < (this.claimedUntilMs.get(event) ?? -Infinity);
  }

  end({ pending, source }: TrackedEvent, outcome: ClaimOutcome): void {
    if (pending !== undefined) (source.claims ?? this.setup.claims)?.end(pending.message, outcome);
  }
}
