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
    if (conversion === undefined || value === result || containsPromise(value)) return [];
    const { convert, input, repeat } = conversion;
    const repeated: { once?: unknown; twice?: unknown } = {};
    const convertTwice = (): unknown => convert((value as object).constructor as PayloadClass, repeat());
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
 * Converts a payload. If a ValidationPipe may get it, this records a copy of the input for as long as the instance lives,
 * and also for the nested instances, which a handler may select with `@Payload('name')`.
 * @param isPiped - undefined for `read()`, whose caller may pass the result on to a pipe
 */
export function convertPayload(
  convert: Conversion['convert'],
  type: PayloadClass,
  payload: object,
  isPiped = isPipedClass(type),
): object {
  if (!isPiped) return convert(type, payload);
  const input = copyData(payload);
  const instance = convert(type, payload);
  const repeat = (): unknown => convert(type, copyData(input));
  conversions.set(instance, { convert, input, repeat });
  for (const [name, part] of Object.entries(instance))
    if (hasFields(part))
      conversions.set(part, { convert, input: getField(input, name), repeat: () => getField(repeat(), name) });
  return instance;
}

/** The classes that a ValidationPipe gets from elsewhere than its handler's contract, such as `read()` in a deserializer. */
export const pipedClasses = new WeakSet<object>();

/** Stands for all classes, which inherit from it. */
export const anyClass: object = Function.prototype;

function isPipedClass(type: object | null): boolean {
  return type !== null && (pipedClasses.has(type) || isPipedClass(Reflect.getPrototypeOf(type)));
}

interface Conversion {
  readonly convert: (type: PayloadClass, value: unknown) => object;
  readonly input: unknown;
  /** Repeats the contract's conversion of the same input. */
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

function copyData(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyData);
  if (!hasFields(value) || Reflect.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, copyData(field)]));
}
