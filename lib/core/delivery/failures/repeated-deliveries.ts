import type { CrashLikelihood, DeliveryPipelineSetup } from '../pipeline-setup.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * Reports an event that is about to run after deliveries that this process cannot explain. A crash leaves no failure behind,
 * so this is the only trace of the event that has caused it.
 *
 * Deploys and backlogs cause redeliveries too. So a crash is likely only if the handler has no queue and no new event has
 * come first. On STAN, `doctor` cannot find the event, so a crash is also reported as possible from the fifth delivery. That
 * happens once, and not after this process has survived such an event.
 */
export class RepeatedDeliveries {
  private reportedCount = 0;
  private hasRunNewEvent = false;
  private hasReportedPossibleCrash = false;
  /** When this process first acked an event that had been delivered repeatedly. */
  private firstAckedAtMs = Infinity;

  constructor(
    private readonly setup: Pick<
      DeliveryPipelineSetup,
      'options' | 'clock' | 'canExtendAckWait' | 'onRepeatedDelivery'
    >,
    private readonly canQueue: () => boolean,
  ) {}

  /** Call it before each run. */
  starting(event: TrackedEvent): void {
    if (event.source.kind !== 'delivered') return;
    const { redeliveryCount } = event.message;
    if (redeliveryCount === 0) this.hasRunNewEvent = true;
    else if (redeliveryCount >= minRedeliveries) this.report(event);
  }

  /** Call it after each run. */
  ended(event: TrackedEvent): void {
    if (event.message.redeliveryCount >= minRedeliveries && event.source.kind === 'delivered' && event.isSettled())
      this.firstAckedAtMs = Math.min(this.firstAckedAtMs, this.setup.clock.nowMs());
  }

  /** Reports at most `maxInFlight` events, since a crash loop repeats the reports after each restart. */
  private report(event: TrackedEvent): void {
    const count = this.countUnexplained(event);
    if (count < minRedeliveries || this.reportedCount >= this.setup.options.maxInFlight) return;
    this.reportedCount += 1;
    const crash = this.assessCrash(count);
    if (crash === 'possible') this.hasReportedPossibleCrash = true;
    this.setup.onRepeatedDelivery?.(event.message, crash);
  }

  private assessCrash(unexplainedCount: number): CrashLikelihood {
    const { clock, canExtendAckWait = false } = this.setup;
    if (!this.hasRunNewEvent && !this.canQueue()) return 'likely';
    if (canExtendAckWait || this.hasReportedPossibleCrash) return 'unlikely';
    const hasSurvived = clock.nowMs() - this.firstAckedAtMs >= survivalMs;
    return unexplainedCount >= manyRedeliveries && !hasSurvived ? 'possible' : 'unlikely';
  }

  private countUnexplained({ message, tries, discounted, failure, unackedSinceMs, storedRetry }: TrackedEvent): number {
    const { perKey, backoffMs = [] } = this.setup.options;
    const hasRunHere = tries > 1 || failure !== undefined || unackedSinceMs !== undefined;
    // With `perKey`, any instance may have sent the event back. With `backoffMs`, it has usually failed in another one.
    if (hasRunHere || perKey !== undefined || message.redeliveryCount <= backoffMs.length) return 0;
    return message.redeliveryCount - Math.max(discounted, storedRetry?.deliveries ?? 0);
  }
}

/** One earlier delivery is normal after a restart or a reconnect. */
const minRedeliveries = 2;

/** A rolling deploy can hand an event over twice, after it has waited past one ack wait. */
const manyRedeliveries = 4;

/** An ack is lost if the process crashes right after it, so the same event may come first after each restart. */
const survivalMs = 1_000;
