import { InvalidOptionError } from '../errors/options.js';

/**
 * Checks a caller's stream, key or id before it reaches a query. MongoDB would read an object as an operator, and would
 * not match the number 17 with the stored "17", so integers are converted.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for anything but a well-formed string or an exact integer
 */
export function toStoreKey(value: unknown, name: string, owner: string): string {
  if (typeof value === 'string' && value.isWellFormed() && !value.includes('\0')) return value;
  if (typeof value === 'bigint' || Number.isSafeInteger(value)) return String(value);
  throw new InvalidOptionError(name, 'a string in well-formed Unicode without NUL, or a safe integer', value, {
    owner,
  });
}
