import { isPromise } from './codec.js';
import { findChanges, getField, hasFields, isEqual, isKept } from './payload-changes.js';
import type { PayloadClass } from './schemas.js';

/** Whether a contract has converted this instance of `type`, and a second conversion would change one of its values. */
export function changesIfConvertedAgain(value: unknown, type: unknown): boolean {
  const conversion = conversions.get(value as object);
  if (conversion === undefined || typeof type !== 'function' || type === Object || !(value instanceof type))
    return false;
  const saved = new Map<object, PropertyDescriptorMap>();
  try {
    // Promises cannot be compared, and nothing would handle the rejections of those that a trial creates.
    if (containsPromise(value)) return false;
    // A conversion may change its input, so it gets another instance. A copy would lack private fields.
    const again = conversion.convert(type as PayloadClass, alignFields(conversion.repeat(), value, saved));
    // `type` may be a base class, and that alone changes no value.
    Reflect.setPrototypeOf(again, Reflect.getPrototypeOf(value));
    return !isKept(value, again, value) && !isKept(value, again, conversion.repeat());
  } catch {
    return true;
  } finally {
    for (const [target, descriptors] of saved) restoreFields(target, descriptors);
  }
}

/** The values that a contract has converted, and that differ in the `result` of a pipe. Never throws. */
export function findChangedProperties(value: unknown, result: unknown): string[] {
  const conversion = conversions.get(value as object);
  try {
    if (conversion?.input === undefined || value === result || [value, result].some(containsPromise)) return [];
    const { convert, input, repeat } = conversion;
    const repeated: { once?: unknown; twice?: unknown } = {};
    const convertTwice = (): unknown => convert((result as object).constructor as PayloadClass, repeat());
    return findChanges(
      value as object,
      result,
      input,
      (times) => (repeated[times] ??= times === 'once' ? repeat() : convertTwice()),
    );
  } catch {
    return [];
  }
}

/**
 * Converts a payload, and records its instance and the nested ones, which a handler may select with `@Payload('name')`.
 * @param isPiped - keeps a copy of the input for as long as the instance lives. Any other instance reaches a pipe only if
 * the app hands it over, and its trial then runs on a copy of that instance.
 */
export function convertPayload(
  convert: Conversion['convert'],
  type: PayloadClass,
  payload: object,
  isPiped: boolean,
): object {
  const input = isPiped ? copyData(payload) : undefined;
  const instance = convert(type, payload);
  const record = (value: object, select: (whole: unknown) => unknown): unknown =>
    conversions.set(value, {
      convert,
      input: select(input),
      repeat: isPiped ? () => select(convert(type, copyData(input))) : () => copyInstance(value),
    });
  record(instance, (whole) => whole);
  for (const [name, part] of Object.entries(instance))
    if (hasFields(part)) record(part, (whole) => getField(whole, name));
  return instance;
}

interface Conversion {
  readonly convert: (type: PayloadClass, value: unknown) => object;
  readonly input: unknown;
  /** Repeats the contract's conversion of the same input, or else copies its result. */
  readonly repeat: () => unknown;
}

const conversions = new WeakMap<object, Conversion>();

/**
 * Gives `target` the fields of `source`, from which the contract has stripped those without a validator. A `@Transform`
 * may have returned it from the app's own data, so its properties are saved first.
 */
function alignFields(target: unknown, source: unknown, saved: Map<object, PropertyDescriptorMap>): unknown {
  if (target === source || !hasFields(target) || !hasFields(source)) return source;
  for (const [name, field] of Object.entries(target)) {
    const isStripped = !Object.hasOwn(source, name);
    const value = isStripped ? undefined : alignFields(field, getField(source, name), saved);
    if ((!isStripped && isEqual(value, field)) || !Object.isExtensible(target)) continue;
    if (!saved.has(target)) saved.set(target, Object.getOwnPropertyDescriptors(target));
    if (isStripped) Reflect.deleteProperty(target, name);
    else Reflect.defineProperty(target, name, { value });
  }
  return target;
}

function restoreFields(target: object, descriptors: PropertyDescriptorMap): void {
  try {
    // The first call fails before anything is deleted, and the second restores the order.
    Object.defineProperties(target, descriptors);
    for (const name of Object.keys(target)) Reflect.deleteProperty(target, name);
    Object.defineProperties(target, descriptors);
  } catch {
    // A read-only Proxy, which has also rejected the change.
  }
}

function containsPromise(value: unknown): boolean {
  return isPromise(value) || (hasFields(value) && Object.values(value).some(containsPromise));
}

function copyInstance(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyInstance);
  // A value without fields may have private ones, which a copy would lack.
  if (!hasFields(value) || Object.keys(value).length === 0) return value;
  const fields = Object.fromEntries(Object.entries(value).map(([name, field]) => [name, copyInstance(field)]));
  return Object.setPrototypeOf(fields, Reflect.getPrototypeOf(value));
}

function copyData(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyData);
  if (!hasFields(value) || Reflect.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, copyData(field)]));
}
