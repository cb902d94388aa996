import type { PublishAttemptError } from '../../../core/driver/driver.js';
import { errorText } from '../../../core/errors/describe.js';
import { InvalidHeadersError, PublishRefusedError } from '../../../core/errors/publish.js';
import { classifyApiError } from '../connection/api-errors.js';
import { JetStreamApiError } from '../connection/jetstream-api.js';
import type { KnownStream } from '../streams/stream-cache.js';
import type { PubAck } from '../streams/ack-source.js';

/** The status while an earlier attempt to publish the same event is being stored. */
const inProgress = 409;

/** The schedule that a delayed event replaces has just fired or changed; the next attempt reads it again. */
const wrongLastSequence: ReadonlySet<number> = new Set([10_071, 10_164]);

/** The failure of a publish that the stream did not store. */
export function toPublishError(subject: string, { error }: PubAck): PublishAttemptError {
  const {
    code = inProgress,
    err_code: errorCode = 0,
    description = 'it is not stored by a majority yet',
  } = error ?? {};
  const { kind, advice } = classifyApiError(errorCode, code, description);
  const isInProgress = code === inProgress;
  const retryable = isInProgress || kind === 'transient' || kind === 'missing' || wrongLastSequence.has(errorCode);
  const cause = new PublishRefusedError(subject, description, { retryable, mayBeStored: isInProgress, advice });
  return { outcome: isInProgress ? 'unknown' : 'refused', cause };
}

/** The failure of a publish that was not sent, because its stream could not be found or prepared. */
export function toLookupError(subject: string, error: unknown): PublishRefusedError {
  const isApiError = error instanceof JetStreamApiError;
  const retryable = !isApiError || error.isTransient;
  const advice = isApiError ? error.classification.advice : undefined;
  return new PublishRefusedError(subject, errorText(error), { retryable, advice });
}

/** The failure of a publish to a subject without any subscriber. */
export function toNoRespondersError(subject: string, { name, isClosed, isCopy }: KnownStream): PublishRefusedError {
  let reason = 'no stream accepts it at the moment';
  if (isCopy) reason = `the stream "${name}" is a mirror, or only sources this subject: publish to its origin stream`;
  else if (isClosed)
    reason = 'it is still being copied from STAN, and publishers can write to it after "nestjs-stan migrate open"';
  return new PublishRefusedError(subject, reason, { retryable: !isCopy });
}

/** The warning for an event that was sent without plain NATS headers. */
export function toPlainHeadersWarning(subject: string, limitBytes: number): InvalidHeadersError {
  return new InvalidHeadersError(
    subject,
    `as plain NATS headers they do not fit into ${limitBytes} bytes next to the payload, so the event was sent with ` +
      'Stan-Headers alone, which other clients do not read; send less, or raise max_payload and max_msg_size',
  );
}
