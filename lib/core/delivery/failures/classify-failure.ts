import { NewerEventVersionError, UnusableKeyError } from '../../errors/delivery.js';
import { ignoreRejection, isError } from '../../errors/describe.js';
import { isTransactionError, isStoreUnavailable } from '../../errors/stores-and-tools.js';
import { isValidatorError } from '../../errors/validator-errors.js';

/**
 * The kind of a failure, for delivered, parked and replayed events alike.
 * - `undecodable`: the payload cannot be decoded; `onUndecodable` decides.
 * - `storeUnavailable`: the event store failed before the handler started; the delivery is not counted.
 * - `final`: no retry can succeed.
 * - `deferred`: the handler asked for a delay.
 * - `retriable`: possibly transient; retried up to `maxDeliveries`.
 */
export type ClassifiedFailure =
  | { readonly kind: 'undecodable' | 'storeUnavailable' | 'final' | 'retriable' }
  | { readonly kind: 'deferred'; readonly afterMs: number; readonly isUncounted?: true; readonly throttles?: true };

/**
 * Classifies a failure. The result of an exception filter or interceptor takes precedence. If it implies nothing about
 * retrying (a plain string, say), the error that it replaced decides.
 */
export function classifyFailure(
  { error, replaced = [], isDecoding = false }: Thrown,
  classifier: FailureClassifier,
): ClassifiedFailure {
  if (isDecoding && isUndecodable(error, classifier)) return { kind: 'undecodable' };
  const reported = isTransactionError(error) ? [error.cause] : [];
  // Check the most recently replaced errors first.
  for (const thrown of [error, ...reported, ...[...replaced].reverse()]) {
    const classified = classifyError(thrown, classifier);
    if (classified !== undefined) return classified;
  }
  return { kind: 'retriable' };
}

/** The errors of a failed run. */
export interface Thrown {
  readonly error: unknown;
  /** Errors from guards, pipes or the method that a filter or interceptor replaced, oldest first. */
  readonly replaced?: readonly unknown[] | undefined;
  /** True if the handler has not been called, because the event could not be decoded. */
  readonly isDecoding?: boolean;
}

/** Recognizes the exceptions of an app's framework. The Nest adapter implements it. */
export interface FailureClassifier {
  /** True if no further run can succeed: the handler threw a non-retriable error, or the payload is invalid. */
  isFinal(error: unknown): boolean;
  /** The delay that the handler has requested before its next run, if any. */
  retryLaterMs(error: unknown): number | undefined;
  /** Whether the deferred delivery is exempt from `maxDeliveries`. */
  isUncounted?(error: unknown): boolean;
  /** Whether the delay also applies to the handler's other events. */
  throttles?(error: unknown): boolean;
}

/**
 * Whether a decoding error means that the payload is invalid. It is valid if a newer release could read it, if only its
 * key is unusable, or if the deserializer asked for a delay. A validator that throws does not prove it invalid.
 */
function isUndecodable(error: unknown, classifier: FailureClassifier): boolean {
  if (isError(error) && (error instanceof NewerEventVersionError || error instanceof UnusableKeyError)) return false;
  return !isValidatorError(error) && tryInspect(() => classifier.retryLaterMs(error)) === undefined;
}

function classifyError(error: unknown, classifier: FailureClassifier): ClassifiedFailure | undefined {
  if (tryInspect(() => classifier.isFinal(error)) === true) return { kind: 'final' };
  const afterMs = tryInspect(() => classifier.retryLaterMs(error));
  const isUncounted = tryInspect(() => classifier.isUncounted?.(error)) === true;
  const throttles = tryInspect(() => classifier.throttles?.(error)) === true;
  if (afterMs !== undefined)
    return { kind: 'deferred', afterMs, ...(isUncounted && { isUncounted }), ...(throttles && { throttles }) };
  return isStoreUnavailable(error) ? { kind: 'storeUnavailable' } : undefined;
}

/**
 * Runs a function that inspects a thrown value. A handler can throw anything, including objects whose getters throw.
 */
export function tryInspect<T>(inspect: () => T): T | undefined {
  try {
    return inspect();
  } catch (thrown) {
    ignoreRejection(thrown);
    return undefined;
  }
}
