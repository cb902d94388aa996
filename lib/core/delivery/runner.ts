import { AsyncResource } from 'node:async_hooks';

import type { DeadLetterRequest } from '../dead-letters/dead-letter-requests.js';
import type { DriverMessage } from '../driver/driver.js';
import { UnfinishedHandlerError } from '../errors/delivery.js';
import { ignoreRejection } from '../errors/describe.js';
import { DecodedEvent } from '../payload/codec.js';
import { stallLimitMs } from '../reports/problems.js';
import { realTimeOf } from '../util/clock.js';
import type { AckWaits } from './ack-waits.js';
import { getMessageAttributes } from './delivery-event.js';
import type { DeliveryPipelineSetup } from './delivery-event.js';
import type { FailureContext, FailureHandler } from './failure-handler.js';
import { Run } from './run.js';
import type { RunHost } from './run.js';
import type { Scheduler } from './scheduler.js';
import type { TrackedEvent } from './tracked-event.js';

/** Runs the events that the scheduler starts: it decodes each, calls the handler, and settles the outcome. */
export class Runner implements RunHost {
  /** The runs that continue asynchronously, and since when in real time. Synchronous runs cannot hang. */
  private readonly watched = new Map<Run, number>();
  /** Each run gets its own child of this async context, so `enterWith()` cannot leak between events. */
  private readonly context = new AsyncResource('StanSubscription', manualDestroy);
  private repeatedCount = 0;
  private hasRunNewEvent = false;

  constructor(
    private readonly setup: DeliveryPipelineSetup,
    private readonly scheduler: Scheduler,
    private readonly failureHandler: FailureHandler,
    private readonly ackWaits: AckWaits,
  ) {}

  /** The asynchronous runs, each with its start in real time. */
  get running(): ReadonlyMap<Run, number> {
    return this.watched;
  }

  /** Never throws. */
  start(event: TrackedEvent): void {
    const { clock, hasListeners, retryRecords } = this.setup;
    const run = new Run(event, hasListeners() ? clock.nowMs() : undefined, this);
    const loading = retryRecords?.load(event);
    if (loading === undefined) this.inOwnContext(this.decode, run);
    else this.watch(run, loading, () => this.inOwnContext(this.decode, run), false);
  }

  inOwnContext<Argument, Result>(work: (argument: Argument) => Result, argument: Argument): Result {
    return this.context.runInAsyncScope(createContext).runInAsyncScope(work, undefined, argument);
  }

  /**
   * Gives up on a hanging run if an operator wants its event dead-lettered, and returns the requested message. The slot is
   * free at once. The next delivery, here or to another member, dead-letters the event, so there is only one dead letter.
   * A parked event has no next delivery, and is dead-lettered here once its transaction is rolled back.
   */
  abandonIfRequested(run: Run): DriverMessage | undefined {
    const { event, message } = run;
    const requested = event.pending?.message ?? message;
    if (!run.canBeAbandoned() || this.findRequest(requested) === undefined) return undefined;
    const limitMs = stallLimitMs(this.setup.options.ackWaitMs);
    run.abort(new UnfinishedHandlerError(message.subject, message.sequence, limitMs, undefined, 'operator'));
    if (event.source.kind !== 'parked') this.end(run);
    return requested;
  }

  predictLastAttempt({ event }: Run): boolean | undefined {
    return this.failureHandler.isLastAttempt(event, this.getFailureContext(event));
  }

  releaseLimits({ event }: Run): void {
    this.scheduler.releaseLimits(event);
  }

  findRequest(message: DriverMessage): DeadLetterRequest | undefined {
    const { deadLetterRequests, service, options } = this.setup;
    return options.deadLetter === undefined ? undefined : deadLetterRequests?.find(service, message);
  }

  /** Hot path: not an async function, and creates no promise for a synchronous handler. */
  private readonly decode = (run: Run): void => {
    const { event } = run;
    if (event.source.kind === 'delivered') {
      if (this.deadLetterIfRequested(run)) return;
      const { redeliveryCount } = event.message;
      if (redeliveryCount === 0) this.hasRunNewEvent = true;
      else if (redeliveryCount >= crashSuspectDeliveries) this.reportRepeatedDelivery(event);
    }
    let data: unknown;
    try {
      data = this.scheduler.getData(event);
    } catch (error) {
      this.fail(run, error, true);
      return;
    }
    if (data instanceof Promise) this.watch(run, data, this.handle, true);
    else this.handle(run, data);
  };

  private readonly handle = (run: Run, decoded: unknown): void => {
    if (decoded instanceof DecodedEvent) run.headers = decoded.headers;
    let outcome: Promise<unknown> | undefined;
    try {
      if (run.isAborted) throw run.signal.reason;
      outcome = this.setup.handle(decoded instanceof DecodedEvent ? decoded.data : decoded, run);
    } catch (error) {
      this.fail(run, error, false);
      return;
    }
    if (outcome === undefined) this.succeed(run, outcome);
    else this.watch(run, outcome, this.succeed, false);
  };

  private watch(run: Run, step: Promise<unknown>, next: (run: Run, value: unknown) => void, isDecoding: boolean): void {
    if (!this.watched.has(run)) this.watched.set(run, realTimeOf(this.setup.clock).nowMs());
    step.then(
      (value) => (run.isAbandoned ? this.endAbandoned(run) : next(run, value)),
      (error: unknown) => this.fail(run, error, isDecoding),
    );
  }

  private readonly succeed = (run: Run, outcome: unknown): void => {
    const { event } = run;
    const sinceMs = this.watched.size > 0 ? this.watched.get(run) : undefined;
    if (sinceMs !== undefined) this.ackWaits.recordRun(realTimeOf(this.setup.clock).nowMs() - sinceMs);
    if (outcome !== 'left') {
      // Before the ack, which clears the event's failures.
      if (outcome !== 'skipped') this.failureHandler.succeeded(event);
      if (this.setup.options.ackMode === 'afterHandler') event.ack();
      else if (!event.isSettled() && event.source.kind === 'delivered')
        event.returnedWithoutAck(this.setup.clock.nowMs());
    }
    if (outcome !== 'skipped' && this.setup.hasListeners()) this.emitHandled(run);
    this.ackWaits.check(event);
    this.end(run);
  };

  private fail(run: Run, error: unknown, isDecoding: boolean): void {
    ignoreRejection(error);
    if (run.isAbandoned) {
      this.endAbandoned(run);
      return;
    }
    const { event } = run;
    this.watched.delete(run);
    void this.failureHandler.failed(run, { error, isDecoding }, this.getFailureContext(event)).then((retryInMs) => {
      this.ackWaits.check(event);
      this.end(run, retryInMs);
      if (event.state === 'awaitingRedelivery' && event.failure?.givenUp === undefined) this.setup.onFailureLeft?.();
    });
  }

  /** A parked event counts as hanging until it is removed: a statement of its handler may keep it locked. */
  private endAbandoned(run: Run): void {
    if (run.source.kind === 'parked' && !this.deadLetterIfRequested(run)) this.end(run);
  }

  private deadLetterIfRequested(run: Run): boolean {
    const recorded = this.setup.options.deadLetter === undefined ? undefined : run.event.stored?.record.deadLetterBy;
    const by = this.findRequest(run.message)?.by ?? recorded;
    if (by !== undefined) void this.failureHandler.deadLetterOnRequest(run.event, by).then(() => this.end(run));
    return by !== undefined;
  }

  private end(run: Run, retryInMs?: number): void {
    this.watched.delete(run);
    run.end();
    this.scheduler.ended(run.event, retryInMs);
  }

  /** A crash leaves no failure behind. Limited to one window of events, as each restart begins the count anew. */
  private reportRepeatedDelivery({ message, tries, renewals, failure, unackedSinceMs, stored }: TrackedEvent): void {
    const explained = Math.max(renewals, stored?.deliveries ?? 0);
    if (tries > 1 || message.redeliveryCount - explained < crashSuspectDeliveries) return;
    // Any instance may have sent the event back to the server.
    if (this.setup.options.perKey !== undefined) return;
    // With `backoffMs`, the earlier deliveries have usually failed in another instance or before a deploy.
    if (message.redeliveryCount <= (this.setup.options.backoffMs?.length ?? 0)) return;
    const hasRunHere = failure !== undefined || unackedSinceMs !== undefined;
    if (hasRunHere || this.repeatedCount >= this.setup.options.maxInFlight) return;
    this.repeatedCount += 1;
    // Waiting and handovers cause redeliveries too. After a crash, the unacked events come before new ones.
    this.setup.onRepeatedDelivery?.(message, !this.hasRunNewEvent && !this.scheduler.canQueue());
  }

  private emitHandled(run: Run): void {
    const { message, event } = run;
    const timing = run.timingAt(this.setup.clock.nowMs());
    if (timing === undefined) return;
    const attributes = { ...getMessageAttributes(this.setup, message), isAcked: event.isSettled(), tries: event.tries };
    this.setup.emit({ type: 'handled', ...attributes, deliveries: message.redeliveryCount + 1, ...timing });
  }

  private getFailureContext(event: TrackedEvent): FailureContext {
    return {
      ackWaitLeftMs: event.ackWaitLeftMs(this.setup.clock.nowMs()),
      // Parked events are retried from the event store, which counts each run.
      mayRetryHere: this.scheduler.isOpen() && event.source.kind !== 'parked',
      heldCount: this.scheduler.heldCount(),
    };
  }
}

/** One earlier delivery is normal after a restart or a reconnect. */
const crashSuspectDeliveries = 2;

/** Shared, because allocating it costs as much as the resource itself. */
const manualDestroy = { requireManualDestroy: true };

const createContext = (): AsyncResource => new AsyncResource('StanDelivery', manualDestroy);
