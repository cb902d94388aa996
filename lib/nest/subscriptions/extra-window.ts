import type { DeliveryPipeline } from '../../core/delivery/delivery-pipeline.js';
import type { Driver, DriverMessage, DriverSubscription, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import type { Clock } from '../../core/util/clock.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';
import { Mutex } from '../../core/util/synchronization.js';

/**
 * Widens a handler's window while failing events fill it, so that the server also sends untried events, and narrows it
 * once nothing fails. STAN cannot resize a subscription, so there it adds members to the queue group.
 */
export class ExtraWindow {
  private readonly extra: DriverSubscription[] = [];
  private resized: DriverSubscription | undefined;
  private factor = 1;
  private changedAtMs = -Infinity;
  /** What the extra members have delivered. */
  private messages = new WeakSet<DriverMessage>();
  /** The same, for the members that are about to close or have closed. */
  private retired: WeakSet<DriverMessage> | undefined;
  private retirement: PeriodicTask | undefined;
  private readonly changes = new Mutex();
  private readonly recoveryCheck: PeriodicTask;

  constructor(
    private readonly host: { readonly driver: Pick<Driver, 'subscribe'>; readonly clock: Clock },
    private readonly request: DriverSubscriptionRequest,
    private readonly pipeline: DeliveryPipeline,
    private readonly accept: (message: DriverMessage) => void,
  ) {
    const run = (): void => {
      if (!pipeline.table.hasFailedInFlight(1)) this.narrow();
    };
    this.recoveryCheck = new PeriodicTask({ clock: host.clock, intervalMs: request.ackWaitMs, run });
  }

  /** How many unacked events the server currently allows. */
  get size(): number {
    return this.request.maxInFlight * this.factor;
  }

  /** Whether its member is closing, after which the server gives the event to another one. It must not start here. */
  isRetired(message: DriverMessage): boolean {
    return this.retired?.has(message) === true;
  }

  /** The first widening is immediate. Later ones are an ack wait apart, so that the server can fill the window. */
  mayWiden(): boolean {
    const isDue = this.host.clock.nowMs() - this.changedAtMs >= this.request.ackWaitMs;
    return isDue && this.factor < maxFactor && this.retirement === undefined;
  }

  /** Doubles the window. */
  widen(subscription: DriverSubscription): void {
    this.changedAtMs = this.host.clock.nowMs();
    const added = this.size;
    this.factor *= 2;
    this.recoveryCheck.start();
    if (subscription.resizeWindow === undefined) this.addMember(added);
    else {
      this.resized = subscription;
      subscription.resizeWindow(this.size);
    }
  }

  /** At a pause or shutdown, when the owner calls `close()` once the running handlers have acked. */
  stop(): void {
    this.recoveryCheck.stop();
    this.retirement?.stop();
  }

  /** Returns to `maxInFlight`. The server redelivers the unacked events of the extra members. */
  close(): Promise<void> {
    this.stop();
    this.retirement = undefined;
    this.factor = 1;
    this.changedAtMs = -Infinity;
    this.resized?.resizeWindow?.(this.size);
    this.resized = undefined;
    this.messages = new WeakSet();
    return this.changes.run(async () => {
      await Promise.all(this.extra.splice(0).map((member) => member.close()));
    });
  }

  private addMember(maxInFlight: number): void {
    const { messages } = this;
    const accept = (message: DriverMessage): void => {
      messages.add(message);
      this.accept(message);
    };
    void this.changes.run(async () => {
      try {
        this.extra.push(await this.host.driver.subscribe({ ...this.request, maxInFlight }, accept));
      } catch {
        // The server rejected another member, so the window stays as it is.
      }
    });
  }

  /** Extra members close when the events that have started are acked, or when their ack wait is over anyway. */
  private narrow(): void {
    if (this.resized !== undefined) {
      void this.close();
      return;
    }
    const { clock } = this.host;
    this.recoveryCheck.stop();
    this.retired = this.messages;
    const untilMs = clock.nowMs() + this.request.ackWaitMs;
    const haveEnded = this.pipeline.watchStarted();
    const run = (): void => {
      if (haveEnded() || clock.nowMs() >= untilMs) void this.close();
    };
    this.retirement = new PeriodicTask({ clock, intervalMs: retirementCheckMs, run });
    this.retirement.start();
    run();
  }
}

/** The largest window, as a multiple of `maxInFlight`. */
const maxFactor = 16;

const retirementCheckMs = 100;
