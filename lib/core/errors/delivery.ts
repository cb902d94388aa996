import { StanError } from './base.js';
import { describeValue, errorText, isError } from './describe.js';

/**
 * The bytes of an event are not what the deserializer reads. The reason is the `cause`.
 * @publicApi
 */
export class UndecodablePayloadError extends StanError {
  readonly code = 'STAN_UNDECODABLE_PAYLOAD';

  constructor(
    readonly subject: string,
    readonly sequence: number,
    options?: ErrorOptions,
  ) {
    super(
      `event ${sequence} of "${subject}" cannot be decoded${describeCause(options)}; ` +
        `it never reached the handler: see the option onUndecodable, or plug in the deserializer of its publisher`,
      options,
    );
  }
}

function describeCause(options: ErrorOptions | undefined): string {
  return options?.cause === undefined ? '' : ` (${errorText(options.cause)})`;
}

/**
 * What came for a subscription is no STAN message, so there is no event in it. A STAN server never sends such; something
 * else publishes on the subscription's inbox, or changes bytes on the way.
 * @publicApi
 */
export class MalformedMessageError extends StanError {
  readonly code = 'STAN_MALFORMED_MESSAGE';

  constructor(
    readonly subject: string,
    readonly reason: string,
    options?: ErrorOptions,
  ) {
    super(
      `received bytes that are not a STAN message for the subscription to "${subject}": ${reason}; ` +
        `they were dropped: check what else publishes on this NATS server, and any proxy in between`,
      options,
    );
  }
}

/**
 * An event could not be moved to the dead-letter subject. It is unacked and will be delivered again.
 * @publicApi
 */
export class DeadLetterFailedError extends StanError {
  readonly code = 'STAN_DEAD_LETTER_FAILED';
  override readonly retryable = true;

  constructor(
    readonly subject: string,
    readonly sequence: number,
    readonly deadLetterSubject: string,
    options?: ErrorOptions,
  ) {
    super(
      `event ${sequence} of "${subject}" could not be stored on dead-letter subject "${deadLetterSubject}"; ` +
        `it stays unacked and is delivered again: check the cause and the server's limits`,
      options,
    );
  }
}

/**
 * A handler with `inbox: { id: 'header' }` got an event without an id in its headers. No further try can succeed.
 * @publicApi
 */
export class MissingEventIdError extends StanError {
  readonly code = 'STAN_MISSING_EVENT_ID';

  constructor(
    readonly subject: string,
    readonly sequence: number,
    options?: ErrorOptions,
  ) {
    super(
      `event ${sequence} of "${subject}" has no id in its headers; publish it with the option id, ` +
        'or take the id from the payload: inbox: { id: (data) => … }',
      options,
    );
  }
}

/**
 * A handler's `lane`, `version` or `inbox` option made nothing usable of an event. No further try can succeed, so the event
 * goes where a `NonRetriableException` would send it.
 * @publicApi
 */
export class UnusableKeyError extends StanError {
  readonly code = 'STAN_UNUSABLE_KEY';

  constructor(
    readonly subject: string,
    readonly sequence: number,
    /** The option whose function was called, such as `version.key`. */
    readonly option: string,
    readonly expected: string,
    /** What it returned or threw, in words. */
    readonly received: string,
    options?: ErrorOptions,
  ) {
    super(
      `event ${sequence} of "${subject}": expected ${option} to give ${expected}, got ${received}; ` +
        'check the payload and the option',
      options,
    );
  }
}

/**
 * A handler asked for its transaction and has none, since it has neither the option `version` nor `inbox`.
 * @publicApi
 */
export class NoTransactionError extends StanError {
  readonly code = 'STAN_NO_TRANSACTION';

  constructor(
    readonly subject: string,
    /** `outboxTx`: the argument that `StanOutbox` got instead of a transaction. */
    { outboxTx, ...options }: ErrorOptions & { readonly outboxTx?: { readonly received: unknown } } = {},
  ) {
    super(
      outboxTx === undefined
        ? `the handler of "${subject}" runs in no transaction; give it the option version or inbox`
        : `the outbox needs an open transaction for the event on "${subject}", got ${describeValue(outboxTx.received)}; ` +
            'pass the transaction itself, not a pool or data source, and await the call before the commit',
      options,
    );
  }
}

/**
 * An interceptor has answered an event, but the method of its handler went on for another ack wait. The transaction of the event
 * was rolled back, and the event is tried again. The `cause` is the interceptor's error, if it has failed.
 * @publicApi
 */
export class UnfinishedHandlerError extends StanError {
  readonly code = 'STAN_UNFINISHED_HANDLER';
  override readonly retryable = true;

  constructor(
    readonly subject: string,
    readonly sequence: number,
    /** How long the method went on after the answer. Unit: milliseconds. */
    readonly waitedMs: number,
    options?: ErrorOptions,
  ) {
    super(
      `the handler of "${subject}" still works on event ${sequence}, ${waitedMs} ms after an interceptor has ` +
        `answered${describeCause(options)}; its transaction was rolled back: end its requests by a timeout of their own`,
      options,
    );
  }
}

/** Whether the handler works on, so that nothing else may use the connection of its transaction. */
export function isUnfinished(error: unknown): error is UnfinishedHandlerError {
  return isError(error) && error instanceof UnfinishedHandlerError;
}

/**
 * An event has a newer version than this process knows: a deploy is in progress. It is left for another member of the
 * queue group, or for this service's next release.
 * @publicApi
 */
export class NewerEventVersionError extends StanError {
  readonly code = 'STAN_NEWER_EVENT_VERSION';
  override readonly retryable = true;

  constructor(
    readonly subject: string,
    readonly sequence: number | undefined,
    /** Version of the event. */
    readonly received: number,
    /** The newest version that this process knows. */
    readonly newest: number,
    options?: ErrorOptions,
  ) {
    const event = sequence === undefined ? 'an event' : `event ${sequence}`;
    super(
      `${event} of "${subject}" has version ${received}, the newest known here is ${newest}; ` +
        `it is left for a process that knows it: deploy listeners before publishers`,
      options,
    );
  }
}
