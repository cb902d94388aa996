import { AsyncResource } from 'node:async_hooks';

import type { DriverMessage } from '../driver/driver.js';
import { ignoreRejection } from '../errors/describe.js';
import type { StartAt } from '../options/subscription.js';
import { DecodedEvent } from '../payload/codec.js';
import { ArrivalTime } from './arrival-time.js';
import { getMessageAttributes } from './delivery-event.js';
import type { DeliveryPipelineSetup, DeliverySkippedEvent } from './delivery-event.js';
import type { Delivery, Origin } from './delivery.js';
import { Scheduler } from './scheduler.js';
import { FailureHandler } from './failure-handler.js';
import { FailureMemory } from './failure-policy.js';
import { OutageDetector } from './outage-detector.js';
import { RedeliveryGuard } from './redelivery-guard.js';

/**
 * The one way into a handler: each event is read, waits, runs, fails and is settled in the same way, whether the server has
 * delivered it, or it was parked or is replayed.
 */
export class DeliveryPipeline {
  private readonly guard: RedeliveryGuard;
  private readonly scheduler: Scheduler;
  private readonly failureHandler: FailureHandler;
  /** Only with the option `sparesOutages`. */
  private readonly outages: OutageDetector | undefined;
  private readonly failures = new FailureMemory(failureCapacity);
  private readonly ackedOnArrival: boolean;
  private warnedSlowHandler = false;
  private orderWarnedAtMs = -Infinity;
  private readonly arrival: ArrivalTime;
  /** The last one whose handler had finished when it returned, until the events that arrived with it are taken. */
  private lastSyncDelivery: Delivery | undefined = undefined;
  private isExtending = false;
  private readonly setup: DeliveryPipelineSetup;
  /**
   * The async context of the subscription. Each delivery runs in a child of it, so that none sees what another one
   * enters.
   */
  private readonly context = new AsyncResource('StanSubscription', manualDestroy);

  constructor(given: DeliveryPipelineSetup) {
    const setup = { ...given, emit: neverThrowing(given.emit) };
    const { options, clock, decode } = setup;
    this.setup = setup;
    this.arrival = new ArrivalTime(clock, () => this.tickEnded());
    const arrivedAtMs = (): number => this.arrival.nowMs();
    const onAcked = options.lane === undefined ? undefined : (delivery: Delivery) => this.scheduler.settled(delivery);
    this.guard = new RedeliveryGuard(options, this.failures, clock, arrivedAtMs, onAcked);
    const schedulerSetup = {
      options,
      clock,
      // A deserializer has an async context of its own, as a handler does. Without lanes it shares that of its handler.
      decode:
        options.lane === undefined
          ? decode
          : (message: DriverMessage) =>
              this.context.runInAsyncScope(makeDeliveryContext).runInAsyncScope(decode, undefined, message),
      run: (delivery: Delivery) => this.start(delivery),
      onExpired: (delivery: Delivery) => this.skip(delivery.message, 'expired'),
    };
    this.scheduler = new Scheduler(schedulerSetup, this.guard, this.failures);
    this.outages = options.sparesOutages === true ? new OutageDetector(options, () => clock.nowMs()) : undefined;
    this.failureHandler = new FailureHandler(setup, this.failures, this.outages);
    this.ackedOnArrival = options.ackMode === 'onDelivery';
  }

  /** How many handlers run. */
  runningCount(): number {
    return this.scheduler.runningCount();
  }

  /** Deliveries that wait for a free place, for their turn in a lane, or for the end of a pause. */
  waitingCount(): number {
    return this.scheduler.waitingCount();
  }

  /** Lanes that an event is in. */
  laneCount(): number {
    return this.scheduler.laneCount();
  }

  /**
   * Whether events that have failed take all places, so that the server sends no new ones.
   * @param slots - how many there are
   */
  isStalled(slots: number = this.setup.options.maxInFlight): boolean {
    return this.failures.hasOpen(slots, this.setup.clock.nowMs());
  }

  /** Whether every event fails; known only with the option `sparesOutages`. */
  isFailingAll(): boolean {
    return this.outages?.isOutage() === true;
  }

  /** Calls back after each failure that leaves an event to the server; only with the option `sparesOutages`. */
  onFailures(listener: () => void): void {
    if (this.outages !== undefined) this.outages.onFailed = listener;
  }

  /** Where the next session starts; see the driver port. */
  resumeAt(serverChanged: boolean): StartAt {
    return this.guard.resumeAt(serverChanged);
  }

  /** Takes one arrival. Never throws; called synchronously, in order, by the driver. */
  accept(message: DriverMessage): void {
    if (this.ackedOnArrival) {
      const delivery = this.guard.admitSettled(message);
      if (delivery === undefined) this.skip(message, 'handled');
      else this.scheduler.enter(delivery, 0);
      return;
    }
    // Also while stopping: a running handler acks through the newest arrival, and a handled event is acked again.
    const verdict = this.guard.judge(message);
    if (verdict.action === 'skip') this.skip(message, verdict.reason, verdict.error);
    else if (this.scheduler.isOpen()) {
      const delivery = this.guard.admit(message);
      this.scheduler.enter(delivery, verdict.action === 'start' ? 0 : verdict.forMs);
      if (message.extend !== undefined && !this.isExtending && !delivery.isSettled()) this.scheduleExtension();
    }
  }

  /** Takes an event that comes from elsewhere than the server's delivery. Never throws. */
  take(message: DriverMessage, origin: Origin): void {
    this.scheduler.enter(this.guard.admitFrom(message, origin), 0);
  }

  /**
   * Starts nothing new until `goOn()`. The server sends waiting events again; parked and replayed ones wait here. Events that
   * were acked on arrival would be lost, so they are still handled.
   */
  pause(): void {
    this.scheduler.pause();
  }

  resume(): void {
    this.scheduler.resume();
  }

  /** Has the server send what has not begun here to the member that gets the events from now on. */
  releaseWaiting(): void {
    this.scheduler.releaseWaiting();
  }

  /** As `pause()`, but for good: parked and replayed events stay where they came from. */
  stop(): void {
    this.scheduler.stop();
  }

  /** Resolves when no handler runs. */
  whenIdle(): Promise<void> {
    return this.scheduler.whenIdle();
  }

  private start(delivery: Delivery): void {
    delivery.startedAtMs = this.setup.hasListeners() ? this.setup.clock.nowMs() : undefined;
    this.context.runInAsyncScope(makeDeliveryContext).runInAsyncScope(this.run, undefined, delivery);
  }

  /**
   * Extends the ack wait of all events that run or wait here, if the broker can do that and the option asks for it. One that
   * only begins to be extended with its handler might already be on its way to another process.
   */
  private scheduleExtension(): void {
    const { clock, options } = this.setup;
    this.isExtending = true;
    const timer = clock.startTimer(options.ackWaitMs / extensionsPerAckWait, () => {
      this.isExtending = false;
      const open = this.guard.deliveries().filter((delivery) => !delivery.isSettled());
      for (const delivery of open) void this.extend(delivery);
      if (open.length > 0) this.scheduleExtension();
    });
    timer.unref();
  }

  /** Once its ack wait is over, another member may have the event. */
  private async extend(delivery: Delivery): Promise<void> {
    if (this.scheduler.ackWaitLeftMs(delivery) <= 0) return;
    const sentAtMs = this.setup.clock.nowMs();
    if ((await delivery.message.extend?.()) === true) delivery.extended(sentAtMs);
  }

  /**
   * Never throws. Hot path: no async function, and no promise at all for a handler that has finished when it returns.
   */
  private readonly run = (delivery: Delivery): void => {
    let data: unknown;
    try {
      data = this.scheduler.getData(delivery);
    } catch (error) {
      this.fail(delivery, error, false);
      return;
    }
    if (data instanceof Promise) void this.handleDecoded(delivery, data);
    else this.handle(delivery, data);
  };

  private async handleDecoded(delivery: Delivery, decoding: Promise<unknown>): Promise<void> {
    let data: unknown;
    try {
      data = await decoding;
    } catch (error) {
      this.fail(delivery, error, false);
      return;
    }
    this.handle(delivery, data);
  }

  private handle(delivery: Delivery, decoded: unknown): void {
    let data = decoded;
    if (data instanceof DecodedEvent) {
      delivery.headers = data.headers;
      data = data.data;
    }
    let outcome: Promise<unknown> | undefined;
    try {
      outcome = this.setup.handle(data, delivery);
    } catch (error) {
      this.fail(delivery, error, true);
      return;
    }
    // A lane starts the next event when one leaves. The promise keeps the runs from nesting.
    if (outcome === undefined && this.scheduler.startsNextAtEnd()) outcome = Promise.resolve();
    if (outcome === undefined) this.handled(delivery, outcome);
    else
      outcome.then(
        (value) => this.handled(delivery, value),
        (error: unknown) => this.fail(delivery, error, true),
      );
  }

  private handled(delivery: Delivery, outcome: unknown): void {
    try {
      // With the ack its failures are forgotten.
      if (outcome !== 'skipped' && outcome !== 'left') this.outages?.succeeded(this.failedBefore(delivery));
      if (this.setup.options.ackMode === 'afterHandler' && outcome !== 'left') delivery.ack();
      if (delivery.startedAtMs !== undefined && outcome !== 'skipped') this.emitHandled(delivery);
    } catch (error) {
      this.fail(delivery, error, true);
      return;
    }
    this.end(delivery);
  }

  /** A handler that asks for a later delivery has not failed. */
  private failedBefore({ message }: Delivery): number {
    if (message.redeliveryCount === 0) return 0;
    const failure = this.failures.get(message.sequence, message.timestampNs);
    return failure === undefined || failure.laterMs !== undefined ? 0 : failure.deliveries;
  }

  private fail(delivery: Delivery, error: unknown, isDecoded: boolean): void {
    ignoreRejection(error);
    const reported =
      !isDecoded && this.failureHandler.isUndecodable(error)
        ? this.failureHandler.decodeFailed(delivery, error)
        : this.handlerFailed(delivery, error);
    void reported.then(() => this.end(delivery));
  }

  private end(delivery: Delivery): void {
    this.checkAckWait(delivery);
    this.scheduler.ended(delivery);
  }

  private emitHandled(delivery: Delivery): void {
    const { message, tries } = delivery;
    const timing = delivery.timingAt(this.setup.clock.nowMs());
    if (timing === undefined) return;
    const attributes = { ...getMessageAttributes(this.setup, message), isAcked: delivery.isSettled(), tries };
    this.setup.emit({ type: 'handled', ...attributes, deliveries: message.redeliveryCount + 1, ...timing });
  }

  private async handlerFailed(delivery: Delivery, error: unknown): Promise<void> {
    const failureContext = {
      ackWaitLeftMs: this.scheduler.ackWaitLeftMs(delivery),
      // The event store counts each run, and keeps the event between two of them.
      mayRetryHere: this.scheduler.isOpen() && delivery.origin?.postpone === undefined,
    };
    const retryInMs = await this.failureHandler.handlerFailed(delivery, error, failureContext);
    // A listener of the failure may have stopped the pipeline.
    if (retryInMs !== undefined && this.scheduler.isOpen()) this.scheduler.hold(delivery, retryInMs);
  }

  private tickEnded(): void {
    const delivery = this.lastSyncDelivery;
    this.lastSyncDelivery = undefined;
    if (delivery !== undefined) this.checkAckWait(delivery);
  }

  /** Ack wait begins with the arrival, not with the start of the handler. */
  private checkAckWait(delivery: Delivery): void {
    if (delivery.origin !== undefined) return;
    if (this.arrival.isNow(delivery.arrivedAtMs)) {
      // It has waited longest of those that came with it.
      this.lastSyncDelivery = delivery;
      return;
    }
    const { ackWaitMs } = this.setup.options;
    const tookMs = this.setup.clock.nowMs() - delivery.arrivedAtMs;
    if (tookMs <= ackWaitMs * nearAckWait) return;
    if (tookMs > ackWaitMs && delivery.message.release !== undefined) this.warnOrderAtRisk(delivery.message, tookMs);
    else this.warnNearAckWait(delivery.message, tookMs);
  }

  private warnNearAckWait(message: DriverMessage, tookMs: number): void {
    if (this.warnedSlowHandler || this.ackedOnArrival) return;
    this.warnedSlowHandler = true;
    this.emitAckWaitNear(message, tookMs);
  }

  /** Once for all handlers that ran at that time. */
  private warnOrderAtRisk(message: DriverMessage, tookMs: number): void {
    const nowMs = this.setup.clock.nowMs();
    if (nowMs - tookMs < this.orderWarnedAtMs) return;
    this.orderWarnedAtMs = nowMs;
    this.emitAckWaitNear(message, tookMs, { orderAtRisk: true });
  }

  private emitAckWaitNear(message: DriverMessage, tookMs: number, more?: { readonly orderAtRisk: true }): void {
    const timing = { tookMs: Math.round(tookMs), ackWaitMs: this.setup.options.ackWaitMs };
    this.setup.emit({ type: 'ackWaitNear', ...getMessageAttributes(this.setup, message), ...timing, ...more });
  }

  private skip(message: DriverMessage, reason: DeliverySkippedEvent['reason'], error?: unknown): void {
    const attributes = { ...getMessageAttributes(this.setup, message), deliveries: message.redeliveryCount + 1 };
    this.setup.emit({ type: 'deliverySkipped', ...attributes, reason, ...(reason === 'givenUp' && { error }) });
    // It was sent again while its handler runs, so its ack wait is over.
    if (reason === 'running') this.warnNearAckWait(message, this.setup.options.ackWaitMs);
  }
}

/** How many failed messages each subscription remembers. */
const failureCapacity = 10_000;

/** How often per ack wait it is extended; two extensions may get lost. */
const extensionsPerAckWait = 3;

/** A handler that takes this share of its ack wait is reported as slow. */
const nearAckWait = 0.8;

/** Shared, since making it takes as long as making the resource. */
const manualDestroy = { requireManualDestroy: true };

const makeDeliveryContext = (): AsyncResource => new AsyncResource('StanDelivery', manualDestroy);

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
