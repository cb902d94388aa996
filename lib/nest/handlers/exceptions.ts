import { RpcException } from '@nestjs/microservices';

import type { FailureClassifier } from '../../core/delivery/classify-failure.js';
import { hasBrand, setBrand } from '../../core/errors/base.js';
import { MissingEventIdError, UnusableKeyError } from '../../core/errors/delivery.js';
import { isError } from '../../core/errors/describe.js';
import { isValidationFailure } from '../../core/errors/exception-detail.js';
import { getThrowingPipe } from '../patches/pipe-errors.js';

/**
 * Thrown by a handler that cannot handle the event yet, for example because it needs an earlier one. The event is not
 * acked, and not handled before the delay is over, even if the server delivers it sooner.
 * @publicApi
 */
export class RetryLaterException extends RpcException {
  static {
    setBrand(this, 'RetryLaterException');
  }

  /**
   * @param delayMs - earliest next try, in milliseconds from now; at least 0. Within ack wait it is tried again in this
   * process, beyond it with the first redelivery after the delay. Another process that gets the redelivery does not know
   * of it.
   * @param reason - shown in logs and events
   */
  constructor(
    readonly delayMs: number,
    reason = `try again in ${delayMs} ms`,
  ) {
    super(reason);
    this.name = new.target.name;
    if (!Number.isFinite(delayMs) || delayMs < 0) {
      throw new RangeError(`RetryLaterException: delayMs must be a number from 0 on, got ${delayMs}`);
    }
  }
}

/** Of any copy of this package. */
export function isRetryLater(error: unknown): error is RetryLaterException {
  return hasBrand(error, 'RetryLaterException');
}

/**
 * Thrown by a handler when retrying cannot help. The event goes to the dead-letter subject; without one it stays pending
 * on the server, and this process does not retry it.
 * @publicApi
 */
export class NonRetriableException extends RpcException {
  static {
    setBrand(this, 'NonRetriableException');
  }

  /** @param error - what is wrong, as text or object; it is the cause that a dead letter shows */
  constructor(error: string | object) {
    super(error);
    this.name = new.target.name;
  }
}

/**
 * Says what the exceptions above and a failed validation mean for the next run. Recognizes them without `instanceof`,
 * since another copy of this package or of Nest may have made them.
 */
export const exceptionClassifier: FailureClassifier = {
  isFinal: (error) =>
    (isError(error) && (error instanceof UnusableKeyError || error instanceof MissingEventIdError)) ||
    hasBrand(error, 'NonRetriableException') ||
    (getThrowingPipe(error) === 'validation' && !isRetryLater(error)) ||
    isInvalidEvent(error) ||
    isValidationFailure(error),
  retryLaterMs: (error) => (isRetryLater(error) ? error.delayMs : undefined),
};

/** Nest's ValidationPipe throws 400 by default, or 422 by its option `errorHttpStatusCode`. */
const validationStatuses: readonly unknown[] = [400, 422];

/**
 * Whether a pipe has refused the event, or the exception lists what is wrong with it, as a handler throws that validates by
 * itself. Any other 400 or 422 is a business error of code that also answers HTTP, such as "order 1 does not exist", and may
 * pass.
 */
function isInvalidEvent(error: unknown): boolean {
  try {
    const { getStatus, getResponse, getError } = error as Readonly<Record<string, unknown>>;
    if (typeof getStatus === 'function' && typeof getResponse === 'function') {
      if (!validationStatuses.includes(Reflect.apply(getStatus, error, []))) return false;
      return getThrowingPipe(error) !== undefined || listsProblems(Reflect.apply(getResponse, error, []));
    }
    // The answer of a ValidationPipe, which a filter or a pipe of the app has made an RpcException of.
    const given: unknown = typeof getError === 'function' ? Reflect.apply(getError, error, []) : undefined;
    return validationStatuses.includes((given as { statusCode?: unknown }).statusCode) && listsProblems(given);
  } catch {
    // Not an object, or one with a getter that throws.
    return false;
  }
}

function listsProblems(response: unknown): boolean {
  return Array.isArray((response as { readonly message?: unknown }).message);
}
