import { StanError } from './base.js';
import { PayloadTooLargeError } from './publish.js';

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
  ) {
    super(
      `no reply to the request to "${subject}": ${reason}; its handler may have run, so repeat it only if that is safe`,
      options,
    );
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
