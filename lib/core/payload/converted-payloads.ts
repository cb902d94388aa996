import { isDeepStrictEqual } from 'node:util';

import { isPromise } from './codec.js';
import type { PayloadClass } from './schemas.js';

/** Whether a contract has converted this instance of `type`, and a second conversion would change one of its values. */
export function changesIfConvertedAgain(value: unknown, type: unknown): boolean {
  const conversion = conversions.get(value as object);
  if (conversion === undefined || typeof type !== 'function' || type === Object || !(value instanceof type))
    return false;
  try {
    // Promises cannot be compared, and nothing would handle the rejections of those that a trial creates.
    if (containsPromise(value)) return false;
    // A conversion may change its input, so it gets another instance. A copy would lack private fields.
    const again = conversion.convert(type as PayloadClass, alignFields(conversion.repeat(), value));
    // `type` may be a base class, and that alone changes no value.
    Reflect.setPrototypeOf(again, Reflect.getPrototypeOf(value));
    return !isKept(value, again, value) && !isKept(value, again, conversion.repeat());
  } catch {
    return true;
  }
}

/** Converts a payload, and records its instance and the nested ones, which a handler may select with `@Payload('name')`. */
export function convertPayload(convert: Conversion['convert'], type: PayloadClass, payload: object): object {
  const input = copyData(payload);
  const instance = convert(type, payload);
  const repeat = (): unknown => convert(type, copyData(input));
  conversions.set(instance, { convert, repeat });
  for (const [name, part] of Object.entries(instance))
    if (hasFields(part)) conversions.set(part, { convert, repeat: () => getField(repeat(), name) });
  return instance;
}

interface Conversion {
  readonly convert: (type: PayloadClass, value: unknown) => object;
  /** Repeats the contract's conversion of the same input. */
  readonly repeat: () => unknown;
}

const conversions = new WeakMap<object, Conversion>();

/**
 * A property that was absent may get a default. A value may also change if `repeated`, another result of the first
 * conversion, does not have it: such a value is generated, like a time or an id.
 */
function isKept(before: unknown, after: unknown, repeated: unknown): boolean {
  if (before === undefined) return !Number.isNaN(after instanceof Date ? after.getTime() : after);
  if (before === after || !hasFields(before) || !hasFields(after))
    return isDeepStrictEqual(before, after) || !isDeepStrictEqual(before, repeated);
  if (Reflect.getPrototypeOf(before) !== Reflect.getPrototypeOf(after)) return false;
  if (Array.isArray(before) && before.length !== getField(after, 'length')) return false;
  return Object.entries(before).every(([name, field]) =>
    isKept(field, getField(after, name), getField(repeated, name)),
  );
}

/** Gives `target` the fields of `source`, from which the contract has stripped those without a validator. */
function alignFields(target: unknown, source: unknown): unknown {
  if (target === source || !hasFields(target) || !hasFields(source)) return source;
  for (const [name, field] of Object.entries(target))
    if (Object.hasOwn(source, name)) Reflect.set(target, name, alignFields(field, getField(source, name)));
    else Reflect.deleteProperty(target, name);
  return target;
}

function containsPromise(value: unknown): boolean {
  return isPromise(value) || (hasFields(value) && Object.values(value).some(containsPromise));
}

function copyData(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyData);
  if (!hasFields(value) || Reflect.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, copyData(field)]));
}

function getField(value: unknown, name: string): unknown {
  return hasFields(value) ? Reflect.get(value, name) : undefined;
}

/** An array, a plain object or an instance of the app's class, as opposed to a `Date`, a `Map` or a `Buffer`. */
function hasFields(value: unknown): value is object {
  return Array.isArray(value) || Object.prototype.toString.call(value) === '[object Object]';
}
