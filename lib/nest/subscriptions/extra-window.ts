import type { Driver, DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import type { Clock } from '../../core/util/clock.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';
import { Mutex } from '../../core/util/synchronization.js';

/** The largest window, as a multiple of `maxInFlight`. */
const maxFactor = 16;

/**
 * Widens a handler's window while failing events fill it, so that the server also sends untried events. It does so by
 * adding members to the queue group, and removes them once nothing fails.
 */
export class ExtraWindow {
  private readonly extra: DriverSubscription[] = [];
  private factor = 1;
  private widenedAtMs = -Infinity;
  private readonly changes = new Mutex();
  private readonly recoveryCheck: PeriodicTask;

  constructor(
    private readonly host: { readonly driver: Pick<Driver, 'subscribe'>; readonly clock: Clock },
    private readonly request: DriverSubscriptionRequest,
    private readonly accept: (message: DriverMessage) => void,
    /** Whether failed events are still waiting for redelivery. */
    hasFailures: () => boolean,
  ) {
    const run = (): void => {
      if (!hasFailures()) void this.close();
    };
    this.recoveryCheck = new PeriodicTask({ clock: host.clock, intervalMs: request.ackWaitMs, run });
  }

  /** How many unacked events the server currently allows. */
  get size(): number {
    return this.request.maxInFlight * this.factor;
  }

  /** The first widening is immediate. Later ones are an ack wait apart, so that the server can fill the window. */
  mayWiden(): boolean {
    return this.factor < maxFactor && this.host.clock.nowMs() - this.widenedAtMs >= this.request.ackWaitMs;
  }

  /** Doubles the window. */
  widen(): void {
    this.widenedAtMs = this.host.clock.nowMs();
    const maxInFlight = this.size;
    this.factor *= 2;
    void this.changes.run(async () => {
      try {
        this.extra.push(await this.host.driver.subscribe({ ...this.request, maxInFlight }, this.accept));
      } catch {
        // The server rejected another member, so the window stays as it is.
      }
    });
    this.recoveryCheck.start();
  }

  /** At a pause or shutdown, when the owner closes the extra members once their events are acked. */
  stopReceiving(shouldRelease?: (sequence: number) => boolean): void {
    this.recoveryCheck.stop();
    for (const member of this.extra) member.stopReceiving?.(shouldRelease);
  }

  /** Returns to `maxInFlight`. The server redelivers the unacked events of the extra members. */
  close(): Promise<void> {
    this.recoveryCheck.stop();
    this.factor = 1;
    this.widenedAtMs = -Infinity;
    return this.changes.run(async () => {
      await Promise.all(this.extra.splice(0).map((member) => member.close()));
    });
  }
}
