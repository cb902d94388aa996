import { describeValue, isError } from './describe.js';

/**
 * Marks what the validator of a contract threw. That is no verdict on the payload, so the event fails as if its handler had
 * thrown it.
 */
export function toValidatorError(thrown: unknown): object {
  const error =
    typeof thrown === 'object' && thrown !== null ? thrown : new Error(`a validator threw ${describeValue(thrown)}`);
  validatorErrors.add(error);
  return error;
}

export function isValidatorError(error: unknown): boolean {
  return validatorErrors.has(error as object);
}

/** Validators are recursive, so a payload that is nested too deeply overflows the stack at every try. */
export function isStackOverflow(error: unknown): boolean {
  return isError(error) && error.name === 'RangeError' && error.message === 'Maximum call stack size exceeded';
}

const validatorErrors = new WeakSet<object>();
