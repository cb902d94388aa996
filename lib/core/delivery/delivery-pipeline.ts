import type { DriverMessage } from '../driver/driver.js';
import type { StartAt } from '../options/subscription.js';
import { AckWaits } from './ack-waits.js';
import { Runner } from './runner.js';
import { getMessageAttributes } from './delivery-event.js';
import type { DeliveryPipelineSetup, DeliverySkippedEvent } from './delivery-event.js';
import type { Delivery } from './delivery.js';
import type { Source } from './sources.js';
import { Scheduler } from './scheduler.js';
import { FailureHandler } from './failure-handler.js';
import { FailureMemory } from './failure-memory.js';
import { OutageDetector } from './outage-detector.js';
import { RedeliveryGuard } from './redelivery-guard.js';
import { StallDetector } from './stall-detector.js';
import { UnackedEvents } from './unacked-events.js';

/**
 * The single entry point to a handler. Delivered, parked and replayed events are all decoded, scheduled, run and
 * settled here.
 */
export class DeliveryPipeline {
  readonly stalls: StallDetector;
  private readonly guard: RedeliveryGuard;
  private readonly scheduler: Scheduler;
  private readonly runner: Runner;
  private readonly ackWaits: AckWaits;
  /** Only with the option `sparesOutages`. */
  private readonly outages: OutageDetector | undefined;
  private readonly failures = new FailureMemory(failureCapacity);
  private readonly unacked: UnackedEvents;
  private readonly ackedOnArrival: boolean;
  private readonly setup: DeliveryPipelineSetup;

  constructor(given: DeliveryPipelineSetup) {
    const setup = { ...given, emit: neverThrowing(given.emit) };
    const { options, clock, decode } = setup;
    this.setup = setup;
    this.ackWaits = new AckWaits(setup, () => this.guard.deliveries());
    const arrivedAtMs = (): number => this.ackWaits.arrivalMs();
    const onAcked = (delivery: Delivery, isSent: boolean): void => {
      if (!isSent) setup.onAckDropped?.(delivery.message);
      this.unacked.delete(delivery.message.sequence);
      this.stalls.recordProgress();
      if (options.lane !== undefined) this.scheduler.settled(delivery);
    };
    this.guard = new RedeliveryGuard(options, this.failures, clock, arrivedAtMs, onAcked);
    const schedulerSetup = {
      options,
      clock,
      // With lanes, decoding runs on arrival and needs its own async context. Otherwise it shares the handler's.
      decode:
        options.lane === undefined ? decode : (message: DriverMessage) => this.runner.inOwnContext(decode, message),
      quota: setup.quota,
      run: (delivery: Delivery) => this.runner.start(delivery),
      onExpired: (delivery: Delivery) => this.skip(delivery.message, 'expired'),
    };
    this.scheduler = new Scheduler(schedulerSetup, this.guard, this.failures);
    this.unacked = new UnackedEvents(clock, options.ackWaitMs);
    this.outages = options.sparesOutages === true ? new OutageDetector(options, () => clock.nowMs()) : undefined;
    const failureHandler = new FailureHandler(setup, this.failures, this.outages);
    this.runner = new Runner(
      setup,
      this.scheduler,
      failureHandler,
      this.ackWaits,
      this.failures,
      this.unacked,
      (event) => this.stalls.recordFailure(event.message),
    );
    this.stalls = new StallDetector(setup, this.scheduler, this.runner, this.failures, this.unacked);
    this.ackedOnArrival = options.ackMode === 'onDelivery';
  }

  runningCount(): number {
    return this.scheduler.runningCount();
  }

  /** Deliveries waiting for a slot, for their lane, or for a pause to end. */
  waitingCount(): number {
    return this.scheduler.waitingCount();
  }

  /** The number of non-empty lanes. */
  laneCount(): number {
    return this.scheduler.laneCount();
  }

  /** Whether failed events occupy at least this many slots of `maxInFlight`. */
  hasFailedInFlight(count: number): boolean {
    return this.failures.holdsSlots(count, this.setup.clock.nowMs());
  }

  /** Gives up on each hanging run whose event an operator wants dead-lettered, and returns their messages. */
  abandonRequestedRuns(): DriverMessage[] {
    return this.stalls.findHangingRuns().flatMap(({ run }) => (run && this.runner.abandonIfRequested(run)) ?? []);
  }

  /** Sets the listener for failures that leave an event for redelivery. Only with `sparesOutages`. */
  onFailures(listener: () => void): void {
    if (this.outages !== undefined) this.outages.onFailed = listener;
  }

  /** Where the next session starts; see the driver port. */
  resumeAt(serverChanged: boolean): StartAt {
    return this.guard.resumeAt(serverChanged);
  }

  /** Accepts a message from the driver, which calls this synchronously and in order. Never throws. */
  accept(message: DriverMessage): void {
    if (this.ackedOnArrival) {
      const delivery = this.guard.admitSettled(message);
      if (delivery === undefined) this.skip(message, 'handled');
      else this.scheduler.enter(delivery, 0);
      return;
    }
    // This also runs while stopping: a running handler must ack the newest arrival, and a handled event is acked again.
    const verdict = this.guard.judge(message, this.runner.findRequest(message) !== undefined);
    if (verdict.action === 'skip') this.skip(message, verdict.reason, verdict.error);
    else if (this.scheduler.isOpen()) {
      const delivery = this.guard.admit(message);
      this.scheduler.enter(delivery, verdict.action === 'start' ? 0 : verdict.forMs);
      if (message.extend !== undefined && !delivery.isSettled()) this.ackWaits.startExtending();
    }
  }

  /** Accepts a parked or replayed event. Never throws. */
  take(message: DriverMessage, source: Source): void {
    this.scheduler.enter(this.guard.admitFrom(message, source), 0);
  }

  /**
   * Starts no new handlers until `resume()`. The server redelivers waiting events; parked and replayed ones wait here.
   * Events acked on arrival would be lost, so they are still handled.
   */
  pause(): void {
    this.scheduler.pause();
  }

  resume(): void {
    this.stalls.recordProgress();
    this.scheduler.resume();
  }

  /** Releases events that have not started, so that the server sends them to the newly pinned member. */
  releaseWaiting(): void {
    this.scheduler.releaseWaiting();
  }

  /** Like `pause()`, but permanent. Parked and replayed events stay at their source. */
  stop(): void {
    this.scheduler.stop();
  }

  /** Call it when the session closes. Until then, ack waits are extended for handlers that are draining. */
  close(): void {
    this.ackWaits.close();
  }

  /** Resolves when no handler runs. */
  whenIdle(): Promise<void> {
    return this.scheduler.whenIdle();
  }

  /** Whether this process may still ack the event: it is running or waiting, or the app acks it manually. */
  mayAck(sequence: number): boolean {
    return this.guard.has(sequence) || this.unacked.has(sequence);
  }

  /** Resolves when the app has acked the events whose handler returned without an ack, which may be never. */
  whenAcked(): Promise<void> {
    return this.unacked.whenAcked();
  }

  private skip(message: DriverMessage, reason: DeliverySkippedEvent['reason'], error?: unknown): void {
    const attributes = { ...getMessageAttributes(this.setup, message), deliveries: message.redeliveryCount + 1 };
    this.setup.emit({ type: 'deliverySkipped', ...attributes, reason, ...(reason === 'givenUp' && { error }) });
    // A redelivery during the run means that the ack wait has expired.
    if (reason === 'running') this.ackWaits.warnOnce(message, this.setup.options.ackWaitMs);
  }
}

/** How many failed messages each subscription remembers. */
const failureCapacity = 10_000;

/** A listener that throws must not keep a delivery from being settled. */
function neverThrowing(emit: DeliveryPipelineSetup['emit']): DeliveryPipelineSetup['emit'] {
  return (event) => {
    try {
      emit(event);
    } catch {
      // EventHub has reported it already.
    }
  };
}
