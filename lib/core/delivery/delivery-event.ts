import type { Clock } from '../clock.js';
import type { DriverMessage } from '../driver/driver.js';
import type { DeadLetterFailedError } from '../errors/delivery.js';
import type { ResolvedSubscriptionOptions, UndecodablePolicy } from '../options/subscription.js';
import type { DeadLetter } from './dead-letter.js';
import type { Delivery } from './delivery.js';
import type { FailureClassifier } from './classify-failure.js';

/**
 * What follows a failure: another run in this process (`retry`), another delivery by the server, the dead-letter
 * subject, no further run in this process (`givenUp`), another run from the event store (`parked`), or nothing, because
 * the event was already acked (`lost`).
 * @publicApi
 */
export type AfterFailure = 'retry' | 'redelivery' | 'deadLetter' | 'givenUp' | 'parked' | 'lost';

/** The message and the handler that an event is about. */
interface DeliveryAttributes {
  readonly subject: string;
  /** The subject of the handler, if it is a pattern: it stays the same for all events, as labels of metrics must. */
  readonly pattern?: string;
  readonly sequence: number;
  /** The handler's method, as far as it is known. */
  readonly handler: string;
  /** The trace that it belongs to, if its publisher or the telemetry of this process has set one. */
  readonly traceId?: string;
}

/** How long a run took. Measured only if there are listeners to `handled` or subscribers of the delivery channel. */
interface RunTiming {
  /** Unit: milliseconds, from the arrival here to the start of the handler: the wait for a free place, or for a retry. */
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
  /** With `sparesOutages`, while no event passes here: after ten failures it is left out, and logged, once in each ack wait. */
  readonly isRepeated?: true;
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
 * An event could not be stored on the dead-letter subject; it stays in place and is delivered again.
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
 * A handler took nearly as long as its ack wait, or longer. Past it the server sends the event again while the handler
 * still runs. Emitted once per subscription; with `orderAtRisk` each time.
 * @publicApi
 */
export interface AckWaitNearEvent extends DeliveryAttributes {
  readonly type: 'ackWaitNear';
  readonly tookMs: number;
  readonly ackWaitMs: number;
  /**
   * With `singleActive`: the server had not heard of this process for a whole ack wait while the handler ran, so another
   * instance may have begun beside it.
   */
  readonly orderAtRisk?: true;
}

/**
 * The handler was not started for a delivery. The reasons: the event is already `running` here or `waiting` for its
 * start; it was `handled` before, and is acked again; it has waited past its ack wait (`expired`); it came before the
 * time that `RetryLaterException` asked for (`tooEarly`); it was `givenUp`; its version (`stale`) or its id
 * (`duplicate`) has counted before.
 * @publicApi
 */
export interface DeliverySkippedEvent extends DeliveryAttributes {
  readonly type: 'deliverySkipped';
  readonly reason: 'running' | 'waiting' | 'handled' | 'expired' | 'tooEarly' | 'givenUp' | 'stale' | 'duplicate';
  /** Deliveries of this message by the server's count, this one included. */
  readonly deliveries: number;
  /** Why it was given up; only with the reason `givenUp`. */
  readonly error?: unknown;
  /** Which version has counted before; only with the reason `stale`. */
  readonly counted?: CountedVersion;
}

/**
 * A version of an entity, as the option `version` has found it in an event.
 * @publicApi
 */
export interface CountedVersion {
  readonly stream: string;
  readonly key: string;
  readonly version: number;
}

/** @publicApi */
export type DeliveryEvent =
  | HandledEvent
  | HandlerErrorEvent
  | DeadLetteredEvent
  | DeadLetterFailedEvent
  | UndecodableEvent
  | AckWaitNearEvent
  | DeliverySkippedEvent;

/** What every event about a delivery contains. */
type MessageAttributes = Pick<DeliverySkippedEvent, 'subject' | 'sequence' | 'handler' | 'traceId'>;

export function getMessageAttributes(
  { getTraceId, handlerName: handler, pattern }: Pick<DeliveryPipelineSetup, 'getTraceId' | 'handlerName' | 'pattern'>,
  message: DriverMessage,
): MessageAttributes {
  const { subject, sequence } = message;
  const traceId = getTraceId(message);
  const attributes = { subject, sequence, handler };
  return { ...attributes, ...(pattern !== undefined && { pattern }), ...(traceId !== undefined && { traceId }) };
}

/** What a pipeline works with. */
export interface DeliveryPipelineSetup {
  readonly options: ResolvedSubscriptionOptions;
  /** The handler's method, for events and dead letters. */
  readonly handlerName: string;
  /** The subject of the handler, if it is a pattern. */
  readonly pattern?: string | undefined;
  /** The service's name in dead letters. */
  readonly service: string;
  readonly clientId: string;
  /** Bytes to data, or to a `DecodedEvent`; throws, or rejects, on bytes that it refuses. */
  readonly decode: (message: DriverMessage) => unknown;
  /**
   * Runs the handler. Resolves when it has finished, with `skipped` if it did not have to run, or with `left` if the event is
   * to come again, which is no failure; rejects if it failed. Returns undefined if it has already finished.
   */
  readonly handle: (data: unknown, delivery: Delivery) => Promise<unknown> | undefined;
  readonly classifier: FailureClassifier;
  /** Stores a dead letter; resolves once the server has it. */
  readonly storeDeadLetter: (subject: string, deadLetter: DeadLetter) => Promise<void>;
  /** Must not throw. */
  readonly emit: (event: DeliveryEvent) => void;
  /** Whether `handled` events are wanted. If not, none are made. */
  readonly hasListeners: () => boolean;
  /** The trace that a message belongs to, if it is known. */
  readonly getTraceId: (message: DriverMessage) => string | undefined;
  readonly clock: Clock;
}
