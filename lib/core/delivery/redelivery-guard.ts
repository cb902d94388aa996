import type { DriverMessage } from '../driver/driver.js';
import type { ResolvedSubscriptionOptions, StartAt } from '../options/subscription.js';
import type { Clock } from '../clock.js';
import type { DeliverySkippedEvent } from './delivery-event.js';
import { Delivery } from './delivery.js';
import { ackedOnArrival, delivered } from './sources.js';
import type { Source } from './sources.js';
import { redeliveryTimeoutMs } from './failure-memory.js';
import type { FailureMemory } from './failure-memory.js';
import { leavesTimeToRun } from './failure-policy.js';
import { HandledMemory, SequenceMap } from './settled-memory.js';
import { ResumePosition } from './resume-position.js';

/**
 * Deduplicates arrivals. The server redelivers a message whose ack is late, even while its handler is running, so the
 * guard tracks which messages are in progress, handled or failed in this process.
 */
export class RedeliveryGuard {
  private readonly open = new SequenceMap<Delivery>();
  /**
   * Deliveries that no arrival renews: parked and replayed events, and those whose sequence a server that lost its state has
   * given to another message.
   */
  private readonly others = new Set<Delivery>();
  private readonly handled = new HandledMemory(handledCapacity);
  private readonly position: ResumePosition | undefined;

  constructor(
    private readonly options: ResolvedSubscriptionOptions,
    private readonly failures: FailureMemory,
    private readonly clock: Clock,
    /** The arrival time of the message being accepted. */
    private readonly arrivedAtMs: () => number,
    /** Called after each ack. */
    private readonly onAcked?: (delivery: Delivery, isSent: boolean) => void,
  ) {
    if (options.durableName !== undefined) return;
    const { startAt, queueGroup, maxInFlight, ackWaitMs } = options;
    const isGroupMember = queueGroup !== undefined;
    const setup = { isGroupMember, maxInFlight, ackWaitMs, handled: this.handled };
    this.position = new ResumePosition(startAt, () => clock.nowMs(), setup);
  }

  /** Where the next session starts; see the driver port. */
  resumeAt(serverChanged: boolean): StartAt {
    return this.position?.resumeAt(serverChanged) ?? this.options.startAt;
  }

  /**
   * Decides what to do with an arrival. Acks it again if it was handled before, and renews its delivery if it is still
   * here.
   * @param isForced - starts an event even if it was given up or deferred
   */
  judge(message: DriverMessage, isForced = false): GuardVerdict {
    const known = this.open.get(message.sequence);
    if (known?.isSameMessage(message)) {
      // The position was reset by a server restart, so record the message again.
      if (known.isSettled()) this.position?.skipped(message);
      else this.position?.received(message);
      known.renew(message, this.arrivedAtMs());
      return { action: 'skip', reason: known.state === 'running' ? 'running' : 'waiting' };
    }
    if (this.isHandled(message)) {
      this.position?.skipped(message);
      message.ack();
      return skipHandled;
    }
    this.position?.received(message);
    return isForced ? start : this.judgeByFailure(message);
  }

  /** Creates the delivery for a message that will run here. */
  admit(message: DriverMessage): Delivery {
    const delivery = new Delivery(message, this.arrivedAtMs(), this.rememberHandled, delivered, this.options.ackWaitMs);
    const other = this.open.get(message.sequence);
    if (other !== undefined) this.others.add(other);
    this.open.set(message.sequence, delivery);
    return delivery;
  }

  /** Creates the delivery for a parked or replayed event. */
  admitFrom(message: DriverMessage, source: Source): Delivery {
    const delivery = new Delivery(message, this.arrivedAtMs(), this.forgetFailures, source, Infinity);
    this.others.add(delivery);
    return delivery;
  }

  /**
   * Creates the delivery for a message that was acked on arrival. Returns undefined for a duplicate: its ack was lost,
   * or a new server process is resending everything to a non-durable subscription.
   */
  admitSettled(message: DriverMessage): Delivery | undefined {
    if (this.isHandled(message)) {
      this.position?.skipped(message);
      return undefined;
    }
    this.position?.received(message);
    this.markHandled(message);
    const delivery = new Delivery(message, this.arrivedAtMs(), this.rememberHandled, ackedOnArrival, Infinity);
    delivery.markSettled();
    return delivery;
  }

  /** Forgets a delivery that is settled or left for redelivery. */
  release(delivery: Delivery): void {
    const { sequence } = delivery.message;
    if (this.open.get(sequence) === delivery) this.open.delete(sequence);
    else this.others.delete(delivery);
  }

  /** Whether the server's message with this sequence has a delivery here. */
  has(sequence: number): boolean {
    return this.open.get(sequence) !== undefined;
  }

  /** The deliveries that are here now. */
  deliveries(): Delivery[] {
    return [...this.open.entries().map(([, delivery]) => delivery), ...this.others];
  }

  private isHandled(message: DriverMessage): boolean {
    const isHandled = this.position?.shouldSkip(message) ?? this.handled.has(message.sequence, message.timestampNs);
    return isHandled && message.isWantedAgain?.() !== true;
  }

  private markHandled(message: DriverMessage): void {
    if (this.position === undefined) this.handled.remember(message.sequence, message.timestampNs);
    else this.position.settled(message);
  }

  private readonly rememberHandled = (delivery: Delivery, isSent: boolean): void => {
    this.markHandled(delivery.message);
    this.forgetFailures(delivery, isSent);
  };

  private readonly forgetFailures = (delivery: Delivery, isSent: boolean): void => {
    this.failures.delete(delivery.message.sequence);
    this.onAcked?.(delivery, isSent);
  };

  private judgeByFailure(message: DriverMessage): GuardVerdict {
    const failure = this.failures.get(message.sequence, message.timestampNs);
    if (failure === undefined) return start;
    failure.openUntilMs = this.clock.nowMs() + redeliveryTimeoutMs(this.options.ackWaitMs, failure.deferMs);
    if (failure.givenUp) return { action: 'skip', reason: 'givenUp', error: failure.error };
    const forMs = (failure.notBeforeMs ?? 0) - this.clock.nowMs();
    if (forMs <= 0) return start;
    if (leavesTimeToRun(forMs, this.options.ackWaitMs)) return { action: 'hold', forMs };
    // A delayed nak would have avoided this delivery, so it must not use up `maxDeliveries`.
    if (message.retryAfter !== undefined) failure.renewals += 1;
    return { action: 'skip', reason: 'tooEarly' };
  }
}

/** How many of the newest sequences are remembered as handled. */
const handledCapacity = 65_536;

/** What to do with an arrival: start it when a slot is free, start it after a delay, or skip it. */
type GuardVerdict =
  | { readonly action: 'start' }
  | { readonly action: 'hold'; readonly forMs: number }
  | { readonly action: 'skip'; readonly reason: DeliverySkippedEvent['reason']; readonly error?: unknown };

const start: GuardVerdict = { action: 'start' };

const skipHandled: GuardVerdict = { action: 'skip', reason: 'handled' };
