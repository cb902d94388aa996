import type { DeadLetterFailedError } from '../errors/delivery.js';
import type { UndecodablePolicy } from '../options/subscription.js';

/**
 * What follows a failure: another run in this process (`retry`), another delivery by the server, the dead-letter
 * subject, no further run in this process (`givenUp`), another run from the event store (`parked`), or nothing, because
 * the event was already acked (`lost`).
 * @publicApi
 */
export type AfterFailure = 'retry' | 'redelivery' | 'deadLetter' | 'givenUp' | 'parked' | 'lost';

/** Identifies the message and the handler. */
interface DeliveryAttributes {
  readonly subject: string;
  /** The handler's subject, if it is a pattern. Unlike `subject`, it is safe to use as a metric label. */
  readonly pattern?: string;
  readonly sequence: number;
  /** The handler's method name, if known. */
  readonly handler: string;
  /** The trace id, if the publisher or this process's telemetry has set one. */
  readonly traceId?: string;
}

/** How long a run took. Measured only if there are listeners to `handled` or subscribers of the delivery channel. */
interface RunTiming {
  /** Unit: milliseconds, from arrival to the start of the handler, including waits for a slot or a retry. */
  readonly waitedMs: number;
  /** Unit: milliseconds, from the start of the handler to its end. */
  readonly tookMs: number;
}

/**
 * A handler has finished without an error.
 * @publicApi
 */
export interface HandledEvent extends DeliveryAttributes, RunTiming {
  readonly type: 'handled';
  /** False if a handler in the ack mode `'manual'` has finished without an ack. */
  readonly isAcked: boolean;
  /** Deliveries of this event by the server's count, this one included. */
  readonly deliveries: number;
  /** Runs of the handler in this delivery. */
  readonly tries: number;
}

/**
 * A handler failed: it threw, rejected or its stream errored, or a pipe, guard, interceptor or constructor before it did.
 * @publicApi
 */
export interface HandlerErrorEvent extends DeliveryAttributes, Partial<RunTiming> {
  readonly type: 'handlerError';
  readonly error: unknown;
  /** Deliveries of this message that have failed, this one included. */
  readonly deliveries: number;
  /** Runs of the handler in this delivery. */
  readonly tries: number;
  readonly next: AfterFailure;
  /** With `backoffMs`, if the event now waits: the delay before its next delivery. Unit: milliseconds. */
  readonly retryInMs?: number;
  /** How many deliveries `backoffMs` or `maxDeliveries` allows in all. Not set where the outage rule decides. */
  readonly maxDeliveries?: number;
  /**
   * With `sparesOutages`: set after ten failures without a success, except once per ack wait. Such failures are not
   * logged.
   */
  readonly isRepeated?: true;
  /** Set if the run has failed after a shutdown or `dead-letters add` aborted it, so that the event is not at fault. */
  readonly interruptedBy?: 'shutdown' | 'operator';
}

/**
 * An event was stored on the dead-letter subject and acked.
 * @publicApi
 */
export interface DeadLetteredEvent extends DeliveryAttributes {
  readonly type: 'deadLettered';
  readonly deadLetterSubject: string;
  readonly deliveries: number;
  readonly error: unknown;
}

/**
 * An event could not be stored on the dead-letter subject. It stays unacked and is redelivered.
 * @publicApi
 */
export interface DeadLetterFailedEvent extends DeliveryAttributes {
  readonly type: 'deadLetterFailed';
  readonly error: DeadLetterFailedError;
}

/**
 * The bytes of an event could not be decoded; the handler was not called.
 * @publicApi
 */
export interface UndecodableEvent extends DeliveryAttributes {
  readonly type: 'undecodable';
  /**
   * An `UndecodablePayloadError`; with a contract it may be an `InvalidPayloadError`. Typed as `any`, so that programs
   * without contracts can take it as the first.
   */
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  readonly error: any;
  readonly policy: UndecodablePolicy;
  readonly deliveries: number;
}

/**
 * A handler took nearly as long as its ack wait, or longer. After the ack wait, the server redelivers the event while
 * the handler is still running. Emitted once per subscription, but every time with `orderAtRisk`.
 * @publicApi
 */
export interface AckWaitNearEvent extends DeliveryAttributes {
  readonly type: 'ackWaitNear';
  readonly tookMs: number;
  readonly ackWaitMs: number;
  /**
   * Set if `timeoutMs` would not help. `noContact`: the event gets in-progress acks, but the server has confirmed none for
   * `tookMs`. `fixedAckWait`: on STAN, its wait and its run took longer than the time that `timeoutMs` adds to the ack wait.
   */
  readonly cause?: 'noContact' | 'fixedAckWait';
  /**
   * With `singleActive`: the server received nothing from this process for a whole ack wait while the handler ran, so
   * another instance may have started concurrently.
   */
  readonly orderAtRisk?: true;
}

/**
 * The handler was not started for a delivery. The reasons: the event is already `running` or `waiting` to start;
 * it was `handled` before, and is acked again; too little of its ack wait was left (`expired`); it arrived before the delay of
 * a `RetryLaterException` was over (`tooEarly`); it was `givenUp`; its version (`stale`) or its id (`duplicate`) was
 * already applied.
 * @publicApi
 */
export interface DeliverySkippedEvent extends DeliveryAttributes {
  readonly type: 'deliverySkipped';
  readonly reason: 'running' | 'waiting' | 'handled' | 'expired' | 'tooEarly' | 'givenUp' | 'stale' | 'duplicate';
  /** Deliveries of this message by the server's count, this one included. */
  readonly deliveries: number;
  /** Why it was given up; only with the reason `givenUp`. */
  readonly error?: unknown;
  /** The version that was already applied; only with the reason `stale`. */
  readonly counted?: CountedVersion;
}

/**
 * An entity version, as extracted from an event by the option `version`.
 * @publicApi
 */
export interface CountedVersion {
  readonly stream: string;
  readonly key: string;
  readonly version: number;
}

/** What a server reports to its `on()` listeners about a delivery. @publicApi */
export type DeliveryEvent =
  | HandledEvent
  | HandlerErrorEvent
  | DeadLetteredEvent
  | DeadLetterFailedEvent
  | UndecodableEvent
  | AckWaitNearEvent
  | DeliverySkippedEvent;
