import type { DriverMessage } from '../driver/driver.js';
import type { StanError } from '../errors/base.js';
import { isUnfinished } from '../errors/delivery.js';
import { retainShape } from '../util/kept-shapes.js';
import { delivered } from './sources.js';
import type { Source } from './sources.js';
import { TrackedEvent } from './tracked-event.js';
import type { EventOwner } from './tracked-event.js';

/** One run of a handler. A context may outlive its run, as in the ack mode `'manual'`. */
export class Run implements HandlerDelivery {
  headers: ReadonlyMap<string, string> | undefined = undefined;
  waitsFor: string | undefined = undefined;
  versionName: string | undefined = undefined;
  private thrown: readonly unknown[] = noErrors;
  private prediction: boolean | undefined = undefined;
  private finalMessage: DriverMessage | undefined = undefined;
  private controller: AbortController | undefined = undefined;

  constructor(
    readonly event: TrackedEvent,
    /** Recorded only if there are listeners. */
    private readonly startedAtMs: number | undefined,
    private readonly host: RunHost,
  ) {}

  get message(): DriverMessage {
    return this.finalMessage ?? this.event.message;
  }

  get source(): Source {
    return this.event.source;
  }

  get signal(): AbortSignal {
    return (this.controller ??= new AbortController()).signal;
  }

  get isAborted(): boolean {
    return this.controller?.signal.aborted === true;
  }

  get isAbandoned(): boolean {
    return this.controller !== undefined && isUnfinished(this.controller.signal.reason);
  }

  /** The errors recorded by `failedWith()`, oldest first. */
  get replacedErrors(): readonly unknown[] {
    return this.thrown;
  }

  /** What `isLastAttempt()` last returned; undefined if it was not called or made no prediction. */
  get announcedAsLast(): boolean | undefined {
    return this.prediction;
  }

  ack(): void {
    if (!this.isSettled() && !this.isAbandoned) this.event.ack(this.message);
  }

  /** A parked event was acked when it was parked. */
  isSettled(): boolean {
    return this.event.isSettled() || this.source.kind === 'parked';
  }

  isLastAttempt(): boolean {
    this.prediction = this.host.predictLastAttempt(this);
    return this.prediction === true;
  }

  setRunCount(before: number): void {
    this.event.setRunCount(before);
  }

  releaseConnection(): void {
    this.host.releaseLimits(this);
  }

  failedWith(error: unknown): void {
    this.thrown = [...this.thrown, error];
  }

  /** `dead-letters add` applies only to an event that is unacked on the server, or to the handler of a parked one. */
  canBeAbandoned(): boolean {
    if (this.isAborted || this.event.isSettled()) return false;
    return this.source.kind !== 'parked' || this.waitsFor === undefined;
  }

  abort(reason: StanError): void {
    (this.controller ??= new AbortController()).abort(reason);
  }

  /** From now on, redeliveries of the event do not show in this run's context. */
  end(): void {
    this.finalMessage = this.event.message;
  }

  /** Undefined if its start was not recorded. The wait is measured from arrival, even for a retry. */
  timingAt(nowMs: number): { waitedMs: number; tookMs: number } | undefined {
    const { startedAtMs, event } = this;
    if (startedAtMs === undefined) return undefined;
    // A redelivery during the run arrives after the start.
    return { waitedMs: Math.max(0, startedAtMs - event.arrivedAtMs), tookMs: nowMs - startedAtMs };
  }
}

export interface RunHost {
  /** Returns undefined if the outcome of a failure cannot be predicted. */
  predictLastAttempt(run: Run): boolean | undefined;
  releaseLimits(run: Run): void;
}

const noErrors: readonly unknown[] = [];

/** The view of a run that the handler and its context get. */
export interface HandlerDelivery {
  readonly message: Omit<DriverMessage, 'ack'>;
  /** Headers returned by the deserializer. */
  readonly headers?: ReadonlyMap<string, string> | undefined;
  readonly source: Source;
  /** What the run is waiting for, if that is not the handler's own code. Health names it if the run hangs. */
  waitsFor?: string | undefined;
  /** Set by the version gate if the run fails, for the retry record. */
  versionName?: string | undefined;
  /** Aborts when the transport stops waiting for the run. Created on first use. */
  readonly signal: AbortSignal;
  /** True if it was aborted because an operator has dead-lettered the event. Its result and its ack are then ignored. */
  readonly isAbandoned?: boolean;
  ack(): void;
  isSettled(): boolean;
  isLastAttempt(): boolean;
  /** Sets the number of earlier runs as counted by the event store. Only for events delivered by the server. */
  setRunCount?(before: number): void;
  /** Lets another event have its database connection, since it is about to wait without one. */
  releaseConnection?(): void;
  /**
   * Records an error before an interceptor or exception filter replaces it, since the transport only sees the
   * replacement. See `classifyFailure()`.
   */
  failedWith(error: unknown): void;
  /** The errors recorded by `failedWith()`, oldest first. */
  readonly replacedErrors?: readonly unknown[];
}

retainShape(new Run(new TrackedEvent({} as DriverMessage, delivered, 0.5, {} as EventOwner), undefined, {} as RunHost));
