/** A symbol cannot clash with a member of a subclass, and apps log the context as JSON. */
export const pendingErrorKey = Symbol('nestjs-stan.pendingError');

/**
 * An error of a run that exception filters or interceptors have received. They resolve it only with an observable that
 * completes without a value, or by calling the method again with success. A value, such as the body of an HTTP response, says
 * nothing about whether the work was done.
 */
export interface PendingError {
  readonly error: unknown;
  /** Set once the run has given a value after the error. */
  isReplacedByValue: boolean;
}

/** The part of `StanContext` that is used here. */
export interface ErrorContext {
  [pendingErrorKey]?: PendingError | undefined;
}

export function setPendingError(context: ErrorContext, error: unknown): void {
  context[pendingErrorKey] = { error, isReplacedByValue: false };
}

export function recordValue(context: ErrorContext): void {
  const pending = context[pendingErrorKey];
  if (pending !== undefined) pending.isReplacedByValue = true;
}

/** Returns and clears the pending error. */
export function takePendingError(context: ErrorContext): PendingError | undefined {
  const pending = context[pendingErrorKey];
  if (pending !== undefined) context[pendingErrorKey] = undefined;
  return pending;
}
