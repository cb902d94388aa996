import { StanError } from './base.js';
import { errorText } from './describe.js';
import { printable } from './printable.js';
import { describeIssues, PayloadTooLargeError } from './publish.js';
import type { PayloadIssue } from './publish.js';

/**
 * No service is subscribed to the subject of a request, so no handler has run. Only on JetStream: on NATS Streaming the
 * request times out.
 * @publicApi
 */
export class NoRespondersError extends StanError {
  readonly code = 'STAN_NO_RESPONDERS';
  override readonly retryable = true;

  constructor(
    readonly subject: string,
    options?: ErrorOptions,
  ) {
    super(
      `no service listens for requests to "${subject}"; check that one with this @MessagePattern is running`,
      options,
    );
  }
}

/**
 * A request was sent, but its reply did not arrive in time, or the connection was lost first. The handler may have run.
 * @publicApi
 */
export class NoReplyError extends StanError {
  readonly code = 'STAN_NO_REPLY';
  override readonly retryable = true;

  constructor(
    readonly subject: string,
    readonly reason: string,
    options?: ErrorOptions,
    isTimeout = false,
  ) {
    const hint = isTimeout ? "; to wait longer, set the call's timeoutMs or the client's requestTimeoutMs" : '';
    super(
      `no reply to the request to "${subject}": ${reason}; its handler may have run, so repeat it only if that is safe${hint}`,
      options,
    );
  }
}

/**
 * The payload of a request does not match the contract of the caller or of the service. The handler has not run.
 * @publicApi
 */
export class InvalidRequestError extends StanError {
  readonly code = 'STAN_INVALID_REQUEST';

  constructor(
    readonly subject: string,
    /** At most 20. */
    readonly issues: readonly PayloadIssue[],
    options?: ErrorOptions,
  ) {
    super(
      `the request to "${subject}" does not match its contract: ${printable(describeIssues(issues))}; its handler has not run`,
      options,
    );
  }
}

/**
 * A reply does not match the contract of the service or of the caller. The handler has run.
 * @publicApi
 */
export class InvalidReplyError extends StanError {
  readonly code = 'STAN_INVALID_REPLY';

  constructor(
    readonly subject: string,
    /** At most 20. */
    readonly issues: readonly PayloadIssue[],
    options?: ErrorOptions,
  ) {
    super(
      `the reply from "${subject}" does not match its contract: ${printable(describeIssues(issues))}; its handler has run`,
      options,
    );
  }
}

/**
 * The error that a service has replied with.
 * @publicApi
 */
export interface ServiceErrorDetails extends ErrorOptions {
  readonly serviceCode: string;
  readonly description: string;
  readonly body?: unknown;
}

/**
 * A service has replied with an error in the headers of the NATS services API, as services in other languages do. Only
 * on JetStream: the client of NATS Streaming receives no headers.
 * @publicApi
 */
export class ServiceError extends StanError {
  readonly code = 'STAN_SERVICE_ERROR';
  /** The header `Nats-Service-Error-Code`, such as `'402'`; empty if the reply has none. */
  readonly serviceCode: string;
  /** The header `Nats-Service-Error`. */
  readonly description: string;
  /** The payload of the reply: parsed if it is JSON, otherwise its text; `undefined` if it is empty. */
  readonly body: unknown;

  constructor(
    readonly subject: string,
    { serviceCode, description, body, ...options }: ServiceErrorDetails,
  ) {
    const shown = printable(errorText(`${serviceCode} ${description}`.trim(), 500));
    super(`the service replied to the request to "${subject}" with an error: ${shown}`, options);
    this.serviceCode = serviceCode;
    this.description = description;
    this.body = body;
  }
}

/**
 * Checks the size of a request, or of a reply if there is no `replyTo`.
 * @throws PayloadTooLargeError (STAN_PAYLOAD_TOO_LARGE)
 */
export function assertFits(subject: string, sizeBytes: number, limitBytes = Infinity, replyTo?: string): void {
  if (sizeBytes <= limitBytes) return;
  throw new PayloadTooLargeError(subject, sizeBytes, limitBytes, { kind: replyTo === undefined ? 'reply' : 'request' });
}
