import { AsyncResource } from 'node:async_hooks';

import type { DriverMessage } from '../driver/driver.js';
import { isUnfinished } from '../errors/delivery.js';
import { ignoreRejection } from '../errors/describe.js';
import type { StartAt } from '../options/subscription.js';
import { DecodedEvent } from '../payload/codec.js';
import { PeriodicTask } from '../periodic-task.js';
import { ArrivalTime } from './arrival-time.js';
import type { DeadLetterRequest } from '../dead-letters/dead-letter-requests.js';
import { getMessageAttributes } from './delivery-event.js';
import type { DeliveryPipelineSetup, DeliverySkippedEvent } from './delivery-event.js';
import type { Delivery } from './delivery.js';
import type { Source } from './sources.js';
import { Scheduler } from './scheduler.js';
import { FailureHandler } from './failure-handler.js';
import type { FailureContext } from './failure-handler.js';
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
  private readonly failureHandler: FailureHandler;
  /** Only with the option `sparesOutages`. */
  private readonly outages: OutageDetector | undefined;
  private readonly failures = new FailureMemory(failureCapacity);
  private readonly unacked: UnackedEvents;
  private readonly ackedOnArrival: boolean;
  private crashSuspectCount = 0;
  private warnedSlowHandler = false;
  private orderWarnedAtMs = -Infinity;
  private readonly arrival: ArrivalTime;
  /** The last delivery of the current socket read whose handler finished synchronously. */
  private lastSyncDelivery: Delivery | undefined = undefined;
  private readonly extensions: PeriodicTask;
  private readonly setup: DeliveryPipelineSetup;
  /**
   * The subscription's async context. Each delivery runs in its own child, so `enterWith()` cannot leak between
   * deliveries.
   */
  private readonly context = new AsyncResource('StanSubscription', manualDestroy);

  constructor(given: DeliveryPipelineSetup) {
    const setup = { ...given, emit: neverThrowing(given.emit) };
    const { options, clock, decode } = setup;
    this.setup = setup;
    this.arrival = new ArrivalTime(clock, () => this.tickEnded());
    const arrivedAtMs = (): number => this.arrival.nowMs();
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
        options.lane === undefined
          ? decode
          : (message: DriverMessage) =>
              this.context.runInAsyncScope(makeDeliveryContext).runInAsyncScope(decode, undefined, message),
      quota: setup.quota,
      run: (delivery: Delivery) => this.start(delivery),
      onExpired: (delivery: Delivery) => this.skip(delivery.message, 'expired'),
    };
    this.scheduler = new Scheduler(schedulerSetup, this.guard, this.failures);
    this.unacked = new UnackedEvents(clock, options.ackWaitMs);
    this.stalls = new StallDetector(setup, this.scheduler, this.failures, this.unacked);
    this.outages = options.sparesOutages === true ? new OutageDetector(options, () => clock.nowMs()) : undefined;
    this.failureHandler = new FailureHandler(setup, this.failures, this.outages);
    this.ackedOnArrival = options.ackMode === 'onDelivery';
    const intervalMs = options.ackWaitMs / extensionsPerAckWait;
    this.extensions = new PeriodicTask({ clock, intervalMs, run: () => this.extendAll() });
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

  /**
   * Gives up on each hanging run whose event an operator wants dead-lettered, and returns their messages. The slot is free
   * at once. The next delivery, here or to another member, dead-letters the event, so there is only one dead letter.
   * A parked event has no next delivery, and is dead-lettered here once its transaction is rolled back.
   */
  abandonRequestedRuns(): DriverMessage[] {
    const abandoned: DriverMessage[] = [];
    for (const { delivery } of this.stalls.findHangingRuns()) {
      const { message } = delivery;
      const pendingMessage = delivery.pending?.message;
      if (!delivery.canBeAbandoned() || this.findRequest(pendingMessage ?? message) === undefined) continue;
      abandoned.push(pendingMessage ?? message);
      delivery.rollBack?.();
      if (pendingMessage === undefined) continue;
      delivery.isAbandoned = true;
      this.scheduler.ended(delivery);
    }
    return abandoned;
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
    const verdict = this.guard.judge(message, this.findRequest(message) !== undefined);
    if (verdict.action === 'skip') this.skip(message, verdict.reason, verdict.error);
    else if (this.scheduler.isOpen()) {
      const delivery = this.guard.admit(message);
      this.scheduler.enter(delivery, verdict.action === 'start' ? 0 : verdict.forMs);
      if (message.extend !== undefined && !delivery.isSettled()) this.extensions.start();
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
    this.extensions.stop();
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

  private start(delivery: Delivery): void {
    delivery.announcedAsLast = undefined;
    delivery.startedAtMs = this.setup.hasListeners() ? this.setup.clock.nowMs() : undefined;
    this.context.runInAsyncScope(makeDeliveryContext).runInAsyncScope(this.run, undefined, delivery);
  }

  /** Waiting events are included, or the server could redeliver them to another process before they start. */
  private extendAll(): void {
    const open = this.guard.deliveries().filter((delivery) => !delivery.isSettled());
    for (const delivery of open) void this.extend(delivery);
    if (open.length === 0) this.extensions.stop();
  }

  /** Once its ack wait is over, another member may have the event. */
  private async extend(delivery: Delivery): Promise<void> {
    if (this.scheduler.ackWaitLeftMs(delivery) <= 0) return;
    const sentAtMs = this.setup.clock.nowMs();
    if ((await delivery.message.extend?.()) === true) delivery.extended(sentAtMs);
  }

  /** Never throws. Hot path: not an async function, and creates no promise for a synchronous handler. */
  private readonly run = (delivery: Delivery): void => {
    const request = delivery.source.kind === 'delivered' ? this.findRequest(delivery.message) : undefined;
    if (request !== undefined) {
      void this.failureHandler.deadLetterOnRequest(delivery, request).then(() => this.scheduler.ended(delivery));
      return;
    }
    if (delivery.message.redeliveryCount >= crashSuspectDeliveries) this.reportCrashSuspect(delivery);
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

  /** A crash leaves no failure behind. Limited to one window of events, as each restart begins the count anew. */
  private reportCrashSuspect({ message, source, tries, renewals }: Delivery): void {
    if (source.kind !== 'delivered' || tries > 1 || message.redeliveryCount - renewals < crashSuspectDeliveries) return;
    // With `backoffMs`, the earlier deliveries have usually failed in another instance or before a deploy.
    if (message.redeliveryCount <= (this.setup.options.backoffMs?.length ?? 0)) return;
    const { sequence, timestampNs } = message;
    const hasRunHere = this.failures.get(sequence, timestampNs) !== undefined || this.unacked.has(sequence);
    if (hasRunHere || this.crashSuspectCount >= this.setup.options.maxInFlight) return;
    this.crashSuspectCount += 1;
    this.setup.onCrashSuspect?.(message);
  }

  private findRequest(message: DriverMessage): DeadLetterRequest | undefined {
    const { deadLetterRequests, service, options } = this.setup;
    return options.deadLetter === undefined ? undefined : deadLetterRequests?.find(service, message);
  }

  private async handleDecoded(delivery: Delivery, decoding: Promise<unknown>): Promise<void> {
    let data: unknown;
    this.scheduler.watch(delivery);
    try {
      data = await decoding;
    } catch (error) {
      this.fail(delivery, error, false);
      return;
    }
    if (!delivery.isAbandoned) this.handle(delivery, data);
  }

  private handle(delivery: Delivery, decoded: unknown): void {
    let data = decoded;
    if (data instanceof DecodedEvent) {
      delivery.headers = data.headers;
      data = data.data;
    }
    delivery.predictLastAttempt = this.isLastAttempt;
    let outcome: Promise<unknown> | undefined;
    try {
      outcome = this.setup.handle(data, delivery);
    } catch (error) {
      this.fail(delivery, error, true);
      return;
    }
    // A lane starts its next event as soon as one ends. The promise prevents unbounded recursion.
    if (outcome === undefined && this.scheduler.startsNextAtEnd()) outcome = Promise.resolve();
    if (outcome === undefined) {
      this.handled(delivery, outcome);
      return;
    }
    this.scheduler.watch(delivery);
    outcome.then(
      (value) => this.handled(delivery, value),
      (error: unknown) => this.fail(delivery, error, true),
    );
  }

  private handled(delivery: Delivery, outcome: unknown): void {
    if (delivery.isAbandoned) return;
    delivery.runningSinceMs = undefined;
    try {
      // Before the ack, which clears the event's failures.
      if (outcome !== 'skipped' && outcome !== 'left') this.outages?.succeeded(this.failedBefore(delivery));
      if (this.setup.options.ackMode === 'afterHandler' && outcome !== 'left') delivery.ack();
      if (!delivery.isSettled() && delivery.source.kind === 'delivered' && outcome !== 'left')
        this.unacked.add(delivery.message);
      if (delivery.startedAtMs !== undefined && outcome !== 'skipped') this.emitHandled(delivery);
    } catch (error) {
      this.fail(delivery, error, true);
      return;
    }
    this.end(delivery);
  }

  /** A `RetryLaterException` does not count as a failure here. */
  private failedBefore({ message }: Delivery): number {
    if (message.redeliveryCount === 0) return 0;
    const failure = this.failures.get(message.sequence, message.timestampNs);
    return failure === undefined || failure.deferMs !== undefined ? 0 : failure.deliveries;
  }

  private fail(delivery: Delivery, error: unknown, isDecoded: boolean): void {
    ignoreRejection(error);
    if (delivery.isAbandoned) return;
    const isParkedAndHanging = delivery.source.kind === 'parked' && isUnfinished(error);
    const request = isParkedAndHanging ? this.findRequest(delivery.message) : undefined;
    if (request !== undefined) {
      // It still counts as hanging: a statement of the handler may keep the parked event locked.
      void this.failureHandler.deadLetterOnRequest(delivery, request).then(() => this.scheduler.ended(delivery));
      return;
    }
    delivery.runningSinceMs = undefined;
    const reported =
      !isDecoded && this.failureHandler.isUndecodable(error)
        ? this.failureHandler.decodeFailed(delivery, error)
        : this.handlerFailed(delivery, error);
    void reported.then(() => {
      this.stalls.recordFailure(delivery.message);
      this.end(delivery);
    });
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

  private readonly isLastAttempt = (delivery: Delivery): boolean =>
    this.failureHandler.isLastAttempt(delivery, this.getFailureContext(delivery));

  private getFailureContext(delivery: Delivery): FailureContext {
    return {
      ackWaitLeftMs: this.scheduler.ackWaitLeftMs(delivery),
      // Parked events are retried from the event store, which counts each run.
      mayRetryHere: this.scheduler.isOpen() && delivery.source.kind !== 'parked',
    };
  }

  private async handlerFailed(delivery: Delivery, error: unknown): Promise<void> {
    const retryInMs = await this.failureHandler.handlerFailed(delivery, error, this.getFailureContext(delivery));
    // A `handlerError` listener may have stopped the pipeline.
    if (retryInMs !== undefined && this.scheduler.isOpen()) this.scheduler.hold(delivery, retryInMs);
  }

  private tickEnded(): void {
    const delivery = this.lastSyncDelivery;
    this.lastSyncDelivery = undefined;
    if (delivery !== undefined) this.checkAckWait(delivery);
  }

  /** Ack wait begins with the arrival, not with the start of the handler. */
  private checkAckWait(delivery: Delivery): void {
    if (delivery.source.kind !== 'delivered') return;
    if (this.arrival.isNow(delivery.arrivedAtMs)) {
      // The last delivery of a read has waited longest, so only it is checked.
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

  /** Warns once for all handlers that were running during the same stall. */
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
    // A redelivery during the run means that the ack wait has expired.
    if (reason === 'running') this.warnNearAckWait(message, this.setup.options.ackWaitMs);
  }
}

/** How many failed messages each subscription remembers. */
const failureCapacity = 10_000;

/** One earlier delivery is normal after a restart or a reconnect. */
const crashSuspectDeliveries = 2;

/** Three extensions per ack wait tolerate the loss of two. */
const extensionsPerAckWait = 3;

/** A handler that takes this fraction of its ack wait is reported as slow. */
const nearAckWait = 0.8;

/** Shared, because allocating it costs as much as the resource itself. */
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
