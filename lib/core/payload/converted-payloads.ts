import { isDeepStrictEqual } from 'node:util';

import type { PayloadClass } from './schemas.js';

/** Whether a contract has converted this instance of `type`, and a second conversion would change one of its values. */
export function changesIfConvertedAgain(value: unknown, type: unknown): boolean {
  const convert = converters.get(value as object);
  if (convert === undefined || typeof type !== 'function' || type === Object || !(value instanceof type)) return false;
  try {
    // A conversion may change its input: it deletes discriminators, and passes the input to each `@Transform`.
    return !keepsFields(value, convert(type as PayloadClass, copy(value)));
  } catch {
    return true;
  }
}

/** Also records the nested instances, which a handler may select with `@Payload('name')`. */
export function recordConversion(instance: object, convert: Converter): void {
  for (const part of [instance, ...(Object.values(instance) as unknown[])])
    if (isRecord(part)) converters.set(part, convert);
}

type Converter = (type: PayloadClass, value: unknown) => object;

const converters = new WeakMap<object, Converter>();

/** Added properties do not count: the contract strips those without a validator, and a conversion restores defaults. */
function keepsFields(before: object, after: object): boolean {
  return Object.entries(before).every(([name, field]) => keepsValue(field, Reflect.get(after, name)));
}

function keepsValue(before: unknown, after: unknown): boolean {
  if (Array.isArray(before))
    return Array.isArray(after) && before.length === after.length && keepsFields(before, after);
  if (!isRecord(before) || !isRecord(after)) return isDeepStrictEqual(before, after);
  return Reflect.getPrototypeOf(before) === Reflect.getPrototypeOf(after) && keepsFields(before, after);
}

function copy(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copy);
  if (!isRecord(value)) return value;
  const fields = Object.entries(value).map(([name, field]) => [name, copy(field)]);
  return Object.setPrototypeOf(Object.fromEntries(fields), Reflect.getPrototypeOf(value));
}

/** A plain object or an instance of the app's class, as opposed to a `Date`, a `Map` or a `Buffer`. */
function isRecord(value: unknown): value is object {
  return Object.prototype.toString.call(value) === '[object Object]';
}
