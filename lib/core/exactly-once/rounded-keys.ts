import type { DriverMessage } from '../driver/driver.js';
import { UnusableKeyError } from '../errors/delivery.js';
import { describeValue } from '../errors/describe.js';

/** An inbox id or an entity key, and the option that took it from the payload. */
export interface DerivedKey {
  readonly option: 'inbox.id' | 'version.key';
  readonly derive: (data: never) => unknown;
  readonly key: string;
}

/**
 * `JSON.parse` rounds integers above 2^53, so distinct 64-bit ids can produce the same key. Call this before an event is
 * acked as a duplicate; events that run do not pay for the check.
 * @returns the error to fail the event with, if the key may come from a rounded number
 */
export function checkForRoundedKey(
  derived: DerivedKey,
  data: unknown,
  { subject, sequence, data: bytes }: Pick<DriverMessage, 'subject' | 'sequence' | 'data'>,
): UnusableKeyError | undefined {
  if (!dependsOnUnsafeNumber(derived, data) && !containsRoundedNumber(derived.key, bytes)) return undefined;
  const received =
    `${describeValue(derived.key)}, which comes from a number above ${Number.MAX_SAFE_INTEGER}. JSON.parse rounds such ` +
    'numbers, so distinct events would be skipped as duplicates: publish the id as a string, or set longIntegers ' +
    "to 'string'";
  return new UnusableKeyError(subject, sequence, derived.option, 'an exact id', received);
}

/** Whether the key changes when every unsafe integer in the data is off by one rounding step. */
function dependsOnUnsafeNumber({ derive, key }: DerivedKey, data: unknown): boolean {
  const shifted = shiftUnsafeNumbers(data, []);
  if (Object.is(shifted, data)) return false;
  try {
    return String(derive(shifted as never)) !== key;
  } catch {
    // A copy lacks the private fields of a class. In doubt, a dead letter is safer than a skip.
    return true;
  }
}

const maxDepth = 64;

/** Copies only the objects on the path to an unsafe integer, and returns `value` itself if it has none. */
function shiftUnsafeNumbers(value: unknown, ancestors: readonly object[]): unknown {
  if (typeof value === 'number')
    return Number.isInteger(value) && !Number.isSafeInteger(value) ? value * (1 + Number.EPSILON) : value;
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
  if (ancestors.length >= maxDepth || ancestors.includes(value)) return value;
  const path = [...ancestors, value];
  let copy: object | undefined;
  for (const [name, field] of Object.entries(value)) {
    const shifted = shiftUnsafeNumbers(field, path);
    if (Object.is(shifted, field)) continue;
    copy ??= shallowCopy(value);
    Object.defineProperty(copy, name, { value: shifted, enumerable: true });
  }
  return copy ?? value;
}

function shallowCopy(value: object): object {
  if (Array.isArray(value)) return [...(value as unknown[])];
  return Object.setPrototypeOf({ ...value }, Object.getPrototypeOf(value) as object | null) as object;
}

/** Catches a number that a schema converted to a string after it was rounded: the key has digits that the payload lacks. */
function containsRoundedNumber(key: string, bytes: Buffer): boolean {
  if (!/\d{16}/.test(key)) return false;
  const published = new Set(bytes.toString('latin1').match(/\d{16,}/g));
  return [...published]
    .map((digits) => String(Number(digits)))
    .some((rounded) => !published.has(rounded) && key.includes(rounded));
}
