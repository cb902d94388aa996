import type { Clock, ClockTimer } from '../../core/clock.js';
import type { Driver, DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';

/** How many times `maxInFlight` a handler may have at the most. */
const maxFactor = 16;

/**
 * Gives a handler more room while events that fail take all of its places, so that the server sends some that have not been
 * tried: by more members of its queue group, which end when nothing fails.
 */
export class ExtraWindow {
  private readonly extra: DriverSubscription[] = [];
  private factor = 1;
  private widenedAtMs = -Infinity;
  private change: Promise<void> = Promise.resolve();
  private timer: ClockTimer | undefined;

  constructor(
    private readonly host: { readonly driver: Pick<Driver, 'subscribe'>; readonly clock: Clock },
    private readonly request: DriverSubscriptionRequest,
    private readonly accept: (message: DriverMessage) => void,
    /** Whether events that have failed are still to come again. */
    private readonly hasFailures: () => boolean,
  ) {}

  /** Unacked events that the server allows now. */
  get size(): number {
    return this.request.maxInFlight * this.factor;
  }

  /** At once at first, then again after each ack wait, in which the server has used what was added. */
  mayWiden(): boolean {
    return this.factor < maxFactor && this.host.clock.nowMs() - this.widenedAtMs >= this.request.ackWaitMs;
  }

  /** Doubles the room. */
  widen(): void {
    this.widenedAtMs = this.host.clock.nowMs();
    const maxInFlight = this.size;
    this.factor *= 2;
    this.change = this.change.then(async () => {
      try {
        this.extra.push(await this.host.driver.subscribe({ ...this.request, maxInFlight }, this.accept));
      } catch {
        // The server takes no further member, so what there is has to do.
      }
    });
    this.closeWhenNothingFails();
  }

  /** Goes back to `maxInFlight`. What was sent to the further members and is unacked, the server sends again. */
  close(): Promise<void> {
    this.timer?.cancel();
    this.timer = undefined;
    this.factor = 1;
    this.widenedAtMs = -Infinity;
    this.change = this.change.then(async () => {
      await Promise.all(this.extra.splice(0).map((one) => one.close()));
    });
    return this.change;
  }

  private closeWhenNothingFails(): void {
    this.timer?.cancel();
    this.timer = this.host.clock.startTimer(this.request.ackWaitMs, () => {
      if (this.hasFailures()) this.closeWhenNothingFails();
      else void this.close();
    });
    this.timer.unref();
  }
}
