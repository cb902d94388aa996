import { containsPromise, getField, hasFields, isEqual, keepsAllValues, keepsStableValues } from './compare-values.js';
import { getConversion } from './converted-payloads.js';
import type { PayloadClass } from './schemas.js';

/**
 * The trial decides whether a ValidationPipe may convert an instance that a contract has already converted. A second
 * conversion would turn euros into cents twice, but apps also rely on the pipe's own conversion and validation. So it is
 * tried on another instance, and the pipe must not convert if that throws or changes a value.
 * It runs the app's transforms with the contract's options. The pipe's options may differ, so a change is still possible.
 */
export function changesIfConvertedAgain(value: unknown, type: unknown): boolean {
  const conversion = getConversion(value);
  if (conversion === undefined || typeof type !== 'function' || type === Object || !(value instanceof type))
    return false;
  const saved: SavedFields = new Map();
  try {
    if (containsPromise(value)) return false;
    // A conversion may change its input, so it gets another instance. A copy would lack private fields.
    const standIn = alignFields(conversion.rerun(), value, saved);
    const result = conversion.convert(type as PayloadClass, standIn);
    // `type` may be a base class, and that alone changes no value.
    Reflect.setPrototypeOf(result, Reflect.getPrototypeOf(value));
    // The second check runs the transforms again, and most payloads do not need it.
    return !keepsAllValues(value, result) && !keepsStableValues(value, result, conversion.rerun());
  } catch {
    return true;
  } finally {
    for (const [target, descriptors] of saved) restoreFields(target, descriptors);
  }
}

/** The original properties of each object that the trial has changed. */
type SavedFields = Map<object, PropertyDescriptorMap>;

/**
 * Makes a fresh instance, `target`, look like the `source` that the pipe will get: validation has stripped some fields of
 * `source`, and an interceptor may have replaced others. A `@Transform` may have taken `target` from the app's own data,
 * so its properties are saved before a change.
 * @returns `target`, or `source` if they are not both objects with fields
 */
function alignFields(target: unknown, source: unknown, saved: SavedFields): unknown {
  if (target === source || !hasFields(target) || !hasFields(source)) return source;
  for (const [name, field] of Object.entries(target)) {
    const isStripped = !Object.hasOwn(source, name);
    const value = isStripped ? undefined : alignFields(field, getField(source, name), saved);
    const isAligned = !isStripped && isEqual(value, field);
    if (isAligned || !Object.isExtensible(target)) continue;
    if (!saved.has(target)) saved.set(target, Object.getOwnPropertyDescriptors(target));
    if (isStripped) Reflect.deleteProperty(target, name);
    else Reflect.defineProperty(target, name, { value });
  }
  return target;
}

function restoreFields(target: object, descriptors: PropertyDescriptorMap): void {
  try {
    // If the object rejects writes, this throws before anything is deleted.
    Object.defineProperties(target, descriptors);
    // Deleting and defining them again restores their order.
    for (const name of Object.keys(target)) Reflect.deleteProperty(target, name);
    Object.defineProperties(target, descriptors);
  } catch {
    // A read-only Proxy, which has also rejected the change.
  }
}
