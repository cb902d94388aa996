import { isDeepStrictEqual } from 'node:util';

import { isInvalidDate } from '../errors/describe.js';
import { isPromise } from './codec.js';

/** Whether `after` has every value of `before`. A property that was absent may get a default. */
export function keepsAllValues(before: unknown, after: unknown): boolean {
  // Compared with itself, no value counts as generated.
  return keepsStableValues(before, after, before);
}

/**
 * Like {@link keepsAllValues}, but ignores generated values, such as the current time or a random id.
 * @param rerun - another result of the conversion that gave `before`. A value that differs there is generated.
 */
export function keepsStableValues(before: unknown, after: unknown, rerun: unknown): boolean {
  // Converting `undefined` gives NaN or an invalid date, and neither is a default.
  if (before === undefined) return !Number.isNaN(after instanceof Date ? after.getTime() : after);
  if (before === after || !hasFields(before) || !hasFields(after))
    return isEqual(before, after) || isGenerated(before, rerun);
  if (Reflect.getPrototypeOf(before) !== Reflect.getPrototypeOf(after)) return false;
  if (Array.isArray(before) && before.length !== getField(after, 'length')) return false;
  // Private fields that also differ in the rerun are generated.
  if (differsInPrivateFields(before, after) && !differsInPrivateFields(before, rerun)) return false;
  return Object.entries(before).every(([name, field]) =>
    keepsStableValues(field, getField(after, name), getField(rerun, name)),
  );
}

function isGenerated(value: unknown, rerun: unknown): boolean {
  return !isDeepStrictEqual(value, rerun);
}

/** On Node 20, two invalid dates are not deeply equal. */
export function isEqual(one: unknown, other: unknown): boolean {
  return isDeepStrictEqual(one, other) || (isInvalidDate(one) && isInvalidDate(other));
}

/** Whether `one` has only private fields, and `other` has neither public fields nor the same JSON. */
export function differsInPrivateFields(one: unknown, other: unknown): boolean {
  const json = getPrivateJson(one);
  if (json === undefined || Object.keys(other ?? {}).length > 0) return false;
  return !isDeepStrictEqual(json, getPrivateJson(other));
}

/**
 * The JSON of a value that has only private fields, such as an ObjectId of bson 5. The `toJSON()` of other objects is not
 * called, since it may delete their fields.
 */
export function getPrivateJson(value: unknown): unknown {
  try {
    if (!hasFields(value) || !('toJSON' in value) || Object.keys(value).length > 0) return undefined;
    return (value as { toJSON: () => unknown }).toJSON();
  } catch {
    // A secret may refuse to be serialized.
    return undefined;
  }
}

/** The result of an async transform cannot be compared, and nothing would handle a rejection if it ran again. */
export function containsPromise(value: unknown): boolean {
  return isPromise(value) || (hasFields(value) && Object.values(value).some(containsPromise));
}

export function getField(value: unknown, name: string): unknown {
  return hasFields(value) ? Reflect.get(value, name) : undefined;
}

/** An array, a plain object or an instance of the app's class, as opposed to a `Date`, a `Map` or a `Buffer`. */
export function hasFields(value: unknown): value is object {
  return Array.isArray(value) || Object.prototype.toString.call(value) === '[object Object]';
}
