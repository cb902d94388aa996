import type { DriverMessage } from '../driver/driver.js';
import type { FailingEvent } from '../instances/instance-query.js';
import { getConfiguredAckWaitMs } from '../options/timeout.js';
import { stalledForMs } from '../reports/problems.js';
import type { Stall } from '../reports/problems.js';
import { realTimeOf } from '../util/clock.js';
import type { DeliveryPipelineSetup } from './pipeline-setup.js';
import type { EventTable, FailedEvent } from './event-table.js';
import type { Run } from './run.js';
import type { Runner } from './runner.js';
import type { Scheduler } from './scheduler.js';
import { redeliveryTimeoutMs } from './tracked-event.js';
import type { TrackedEvent } from './tracked-event.js';

/**
 * Applies the definition of a stall (`stalledForMs()`) to one handler. A hanging run or a blocked lane can be a stall even
 * while the handler acks other events. Any other failed event counts only if no event is acked meanwhile. The same holds
 * for an unacked event until its third run.
 */
export class StallDetector {
  private progressAtMs = -Infinity;
  /** The current period without an ack, during which at least one failed event has always awaited redelivery. */
  private failingPeriod: { readonly sinceMs: number; readonly untilMs: number } | undefined;

  constructor(
    private readonly setup: DeliveryPipelineSetup,
    private readonly table: EventTable,
    private readonly scheduler: Scheduler,
    private readonly runner: Runner,
  ) {}

  /** Call it after each ack, and at the end of a pause. */
  recordProgress(): void {
    this.failingPeriod = undefined;
    // Hot path: the time matters only while some event has left without an ack.
    if (this.table.hasUnsettled) this.progressAtMs = this.setup.clock.nowMs();
  }

  /** Call it after a failure has been handled. */
  recordFailure(event: TrackedEvent): void {
    const nowMs = this.setup.clock.nowMs();
    if (event.failure === undefined || event.failure.deferMs !== undefined || !event.isExpected(nowMs)) return;
    const period = this.failingPeriod;
    const sinceMs = period !== undefined && period.untilMs > nowMs ? period.sinceMs : nowMs;
    this.failingPeriod = { sinceMs, untilMs: nowMs + redeliveryTimeoutMs(this.setup.options.ackWaitMs) };
  }

  isHanging(run: Run): boolean {
    return this.getHangingMs(run, run.sinceMs) !== undefined;
  }

  /**
   * At most one stall of each kind, each naming the event that has waited longest.
   * @param windowSize - how many unacked events the server allows
   */
  findStalls(windowSize: number): HandlerStall[] {
    const stalls = [this.findHangingStall()];
    if (this.scheduler.isOpen()) stalls.push(this.findFailingStall(windowSize), this.findUnackedStall());
    return stalls.filter((stall) => stall !== undefined);
  }

  /** The events whose handler hangs, and those that have failed here and are awaiting redelivery. */
  listFailingEvents(windowSize: number): FailingEvent[] {
    const { service, pattern, handlerName: handler, options, clock } = this.setup;
    const { maxDeliveries, deadLetter } = options;
    const common = { service, pattern, handler, maxDeliveries, canDeadLetter: deadLetter !== undefined };
    const hanging = this.findStalledRuns();
    const isHanging = new Set(hanging.map(({ event }) => event));
    const stall = this.scheduler.isOpen() ? this.findFailingStall(windowSize) : undefined;
    const nowMs = clock.nowMs();
    const describeHanging = ({ event: { message, source, failure }, forMs }: HangingRun): FailingEvent => {
      const { subject, sequence, redeliveryCount } = message;
      const event = { ...common, subject, sequence, deliveries: redeliveryCount + 1, error: failure?.lastError ?? '' };
      const isParked = source.kind === 'parked';
      return {
        ...event,
        forMs: Math.round(forMs),
        state: 'hanging',
        isStalled: true,
        ...(isParked && { isParked }),
        timeoutMs: options.timeoutMs,
      };
    };
    const describeFailed = ({ message: { subject, sequence }, failure, storedRetry }: FailedEvent): FailingEvent => {
      const { deliveries, lastError: error, deferMs, sinceMs, atMs } = failure;
      const retryInMs = Math.round(atMs + (deferMs ?? options.ackWaitMs) - nowMs);
      const event = { ...common, subject, sequence, deliveries, error, retryInMs, state: 'failing' } as const;
      if (deferMs !== undefined) return storedRetry === undefined ? event : { ...event, hasRecord: true };
      const isStalled = stall?.kind === 'failing' || stall?.sequence === sequence;
      return { ...event, forMs: Math.round(nowMs - sinceMs), isStalled };
    };
    const failed = this.table.listFailed().filter((event) => !isHanging.has(event));
    return [...hanging.map(describeHanging), ...failed.map(describeFailed)];
  }

  /** Counts the failing events. Omits an event whose redelivery is due, since another instance may count it by now. */
  countFailing(): number {
    const nowMs = this.setup.clock.nowMs();
    const isOwn = ({ isHere, ackDeadlineMs, failure: { atMs, deferMs } }: FailedEvent): boolean =>
      isHere || (deferMs === undefined ? ackDeadlineMs : atMs + deferMs) > nowMs;
    const hanging = this.findStalledRuns().map(({ event }) => event);
    return new Set([...hanging, ...this.table.listFailed().filter(isOwn)]).size;
  }

  /** The events that wait in a backoff. Those that are due are left out, since another instance may have them by now. */
  countDeferred(): number {
    const nowMs = this.setup.clock.nowMs();
    return this.table.listFailed().filter(({ failure: { atMs, deferMs = 0 } }) => atMs + deferMs > nowMs).length;
  }

  /**
   * The sequences, in ascending order, of the server's events that wait or run here, or are expected back. It leaves out
   * an event that was delivered twice before and has not ended a run here, since that run may crash the process.
   */
  listHeld(): number[] {
    const { table } = this;
    const isExplained = ({ message, failure, unackedSinceMs }: TrackedEvent): boolean =>
      message.redeliveryCount < 2 || failure !== undefined || unackedSinceMs !== undefined;
    return [...new Set([...table.listHere(), ...table.listFailed(), ...table.listUnacked()])]
      .filter((event) => event.source.kind === 'delivered' && !event.isSettled() && isExplained(event))
      .map(({ message }) => message.sequence)
      .sort((one, other) => one - other);
  }

  /** Longest first. Omits the runs that may take any length of time, although an operator can still abort them. */
  private findStalledRuns(): HangingRun[] {
    const { allowsLongRuns = false, options } = this.setup;
    const isUnlimited = allowsLongRuns && options.timeoutMs === undefined;
    const hanging: HangingRun[] = [];
    const check = (event: TrackedEvent, sinceMs: number, run?: Run): void => {
      const forMs = this.getHangingMs(run, sinceMs);
      if (forMs !== undefined) hanging.push({ event, run, forMs });
    };
    for (const run of this.runner.listRunning())
      if (!isUnlimited || run.waitsFor !== undefined) check(run.event, run.sinceMs, run);
    const { lanes, keys } = this.scheduler;
    for (const { event, sinceMs } of (lanes ?? keys)?.reader.listDecoding() ?? []) check(event, sinceMs);
    return hanging.sort((one, other) => other.forMs - one.forMs);
  }

  /**
   * How long a hanging run has taken. A run hangs after three ack waits, but no sooner than one ack wait past `timeoutMs`.
   * @param sinceMs - its start in real time
   */
  private getHangingMs(run: Run | undefined, sinceMs: number): number | undefined {
    const { clock, options } = this.setup;
    const ackWaitMs = getConfiguredAckWaitMs(options);
    const limit = run?.timeLimit;
    if (limit === undefined) return stalledForMs({ sinceMs, ackWaitMs }, realTimeOf(clock).nowMs());
    const nowMs = clock.nowMs();
    return nowMs < limit.untilMs + ackWaitMs ? undefined : stalledForMs({ sinceMs: limit.sinceMs, ackWaitMs }, nowMs);
  }

  private findHangingStall(): HandlerStall | undefined {
    const [longest, ...others] = this.findStalledRuns();
    if (longest === undefined) return undefined;
    const { message, pending, failure } = longest.event;
    const waitsFor = longest.run === undefined ? 'its deserializer or contract' : longest.run.waitsFor;
    const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
    const advice = `${this.setup.options.timeoutMs === undefined ? 'set timeoutMs, and ' : ''}pass context.signal to its calls`;
    const fix = waitsFor === undefined ? advice : undefined;
    const skip = longest.run?.canBeAbandoned() === true ? this.getSkipCommand(pending?.message ?? message) : undefined;
    return this.toStall('hanging', message, longest.forMs, {
      cause: `${more} ${waitsFor === undefined ? 'has not returned from the handler' : `is waiting for ${waitsFor}`}`,
      lastError: failure?.lastError,
      remedy: skip === undefined ? fix : joinRemedies(fix, skipRemedy),
      command: skip,
    });
  }

  private findFailingStall(windowSize: number): HandlerStall | undefined {
    const { ackWaitMs } = this.setup.options;
    const { progressAtMs } = this;
    const nowMs = this.setup.clock.nowMs();
    const open = this.table.listFailed().sort((one, other) => one.failure.sinceMs - other.failure.sinceMs);
    const failing = open.filter(({ failure }) => failure.deferMs === undefined);
    const isFull = this.table.hasFailedInFlight(windowSize);
    // Deferred events wait on purpose, so they matter only if they keep new events out.
    const oldest = failing[0] ?? (isFull ? open.find(({ failure }) => failure.holdsCredit) : undefined);
    if (oldest === undefined) return undefined;

    const sinceMs = Math.min(oldest.failure.sinceMs, this.failingPeriod?.sinceMs ?? Infinity);
    const forMs = stalledForMs({ sinceMs, progressAtMs, ackWaitMs }, nowMs);
    const full = `all ${windowSize} slots of maxInFlight are taken`;
    if (forMs !== undefined && failing.length === 0) {
      const remedy = 'shorten the delay, or raise maxInFlight';
      return this.toStall('deferred', oldest.message, forMs, {
        cause: ` is deferred, and ${full} by deferred events`,
        remedy,
      });
    }
    if (forMs !== undefined) {
      const more = failing.length === 1 ? '' : ` (and ${failing.length - 1} more)`;
      const cause = `${more} keeps failing, and no other event has succeeded${isFull ? `; ${full}` : ''}`;
      return this.toFailingStall('failing', oldest, forMs, cause);
    }
    const blocking = failing.find((event) => this.scheduler.lanes?.isBlocking(event));
    const blockedMs =
      blocking === undefined ? undefined : stalledForMs({ sinceMs: blocking.failure.sinceMs, ackWaitMs }, nowMs);
    if (blocking === undefined || blockedMs === undefined) return undefined;
    return this.toFailingStall('lane', blocking, blockedMs, ' keeps failing, and blocks the later events of its lane');
  }

  private findUnackedStall(): HandlerStall | undefined {
    const getSinceMs = (event: TrackedEvent): number => event.unackedSinceMs ?? 0;
    const unacked = this.table.listUnacked().sort((one, other) => getSinceMs(one) - getSinceMs(other));
    const repeated = unacked.filter(({ unackedRuns }) => unackedRuns >= maxUnackedRuns);
    const [oldest] = repeated.length > 0 ? repeated : unacked;
    if (oldest === undefined) return undefined;
    const { clock, options } = this.setup;
    const nowMs = clock.nowMs();
    const wait = { sinceMs: getSinceMs(oldest), progressAtMs: this.progressAtMs, ackWaitMs: options.ackWaitMs };
    const forMs = repeated.length > 0 ? nowMs - wait.sinceMs : stalledForMs(wait, nowMs);
    if (forMs === undefined) return undefined;
    const more = repeated.length > 1 ? ` (and ${repeated.length - 1} more)` : '';
    const cause =
      repeated.length > 0
        ? `${more} is redelivered, since the handler has returned ${oldest.unackedRuns} times without an ack`
        : ' was handled, but no event has been acked';
    const remedy =
      "with ackMode 'manual' the handler must call context.ack() on every path, also before an early return";
    return this.toStall('unacked', oldest.message, forMs, { cause, remedy });
  }

  private toFailingStall(kind: HandlerStall['kind'], event: FailedEvent, forMs: number, cause: string): HandlerStall {
    const command = this.getSkipCommand(event.message);
    const missing =
      this.setup.options.deadLetter === undefined ? 'deadLetter' : 'control, so that you can skip the event';
    const remedy = joinRemedies('fix that error', command === undefined ? `set the option ${missing}` : skipRemedy);
    return this.toStall(kind, event.message, forMs, { cause, lastError: event.failure.lastError, remedy, command });
  }

  /** `details.cause` is appended to "event N". */
  private toStall(
    kind: HandlerStall['kind'],
    { subject, sequence }: StoredEvent,
    forMs: number,
    details: Omit<Stall, 'work' | 'forMs'>,
  ): HandlerStall {
    const work = `"${subject}" in ${this.setup.handlerName}`;
    return { ...details, kind, sequence, work, forMs, cause: `event ${sequence}${details.cause}` };
  }

  private getSkipCommand(event: StoredEvent): string | undefined {
    const { options, service, deadLetterRequests } = this.setup;
    if (options.deadLetter === undefined || deadLetterRequests === undefined) return undefined;
    return deadLetterRequests.formatCommand(service, event);
  }
}

export interface HandlerStall extends Stall {
  readonly kind: 'hanging' | 'failing' | 'deferred' | 'lane' | 'throttled' | 'unacked';
  /** The event that the report names. */
  readonly sequence: number;
}

interface HangingRun {
  readonly event: TrackedEvent;
  /** Undefined while the event is decoded to find its lane. */
  readonly run: Run | undefined;
  readonly forMs: number;
}

type StoredEvent = Pick<DriverMessage, 'subject' | 'sequence'>;

/** A restart or a lost connection can drop one or two late acks. */
const maxUnackedRuns = 3;

const skipRemedy = 'skip the event';

function joinRemedies(...options: readonly (string | undefined)[]): string {
  return options.filter((option) => option !== undefined).join('; or ');
}
