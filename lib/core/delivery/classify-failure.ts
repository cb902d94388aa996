import { NewerEventVersionError, UnusableKeyError } from '../errors/delivery.js';
import { ignoreRejection, isError } from '../errors/describe.js';
import { isTransactionError, isStoreUnavailable } from '../errors/stores-and-tools.js';

/**
 * What an error says about the event whose handling it has ended, on every road by which an event comes to its handler.
 * - `badBytes`: the event cannot be decoded; `onUndecodable` decides.
 * - `storeAway`: the event store failed before the handler had begun, which says nothing about the event: it is not counted.
 * - `final`: no further run can succeed.
 * - `later`: the handler asks for a later run.
 * - `again`: it may pass, so the event is tried again, up to `maxDeliveries`.
 */
export type ClassifiedFailure =
  { readonly is: 'badBytes' | 'storeAway' | 'final' | 'again' } | { readonly is: 'later'; readonly afterMs: number };

/**
 * The meaning of a failure. What an exception filter or an interceptor answers comes first; if that says nothing about the next
 * run, as a text does, the error that it has replaced decides.
 */
export function classifyFailure(
  { error, replaced = [], isDecoding = false }: Thrown,
  classifier: FailureClassifier,
): ClassifiedFailure {
  if (isDecoding && isUndecodable(error, classifier)) return { is: 'badBytes' };
  const reported = isTransactionError(error) ? [error.cause] : [];
  // The errors that were replaced last are nearest to the answer.
  for (const thrown of [error, ...reported, ...[...replaced].reverse()]) {
    const classified = classifyError(thrown, classifier);
    if (classified !== undefined) return classified;
  }
  return { is: 'again' };
}

/** What a run has ended with. */
export interface Thrown {
  readonly error: unknown;
  /** What guards, pipes or the method have thrown, if it was replaced on the way; oldest first. */
  readonly replaced?: readonly unknown[] | undefined;
  /** True if the handler has not been called, because the event could not be decoded. */
  readonly isDecoding?: boolean;
}

/** Knows the exceptions of an app's framework. The Nest adapter implements it. */
export interface FailureClassifier {
  /** True if no further run can succeed: the handler said so, or the payload is invalid. */
  isFinal(error: unknown): boolean;
  /** How long the handler wants to wait before its next run, if it says so. */
  retryLaterMs(error: unknown): number | undefined;
}

/**
 * Whether an error from decoding means that the bytes are bad. They are not if another member or the next release knows a newer
 * version, or if the deserializer asks for a later try; a missing key is found only in bytes that could be read.
 */
function isUndecodable(error: unknown, classifier: FailureClassifier): boolean {
  if (isError(error) && (error instanceof NewerEventVersionError || error instanceof UnusableKeyError)) return false;
  return tryInspect(() => classifier.retryLaterMs(error)) === undefined;
}

function classifyError(error: unknown, classifier: FailureClassifier): ClassifiedFailure | undefined {
  if (tryInspect(() => classifier.isFinal(error)) === true) return { is: 'final' };
  const afterMs = tryInspect(() => classifier.retryLaterMs(error));
  if (afterMs !== undefined) return { is: 'later', afterMs };
  return isStoreUnavailable(error) ? { is: 'storeAway' } : undefined;
}

/** Calls a function that examines what a handler has thrown, which may be anything: a getter of it may throw. */
export function tryInspect<T>(inspect: () => T): T | undefined {
  try {
    return inspect();
  } catch (thrown) {
    ignoreRejection(thrown);
    return undefined;
  }
}
