import { types } from 'node:util';

import { ignoreRejection } from '../errors/describe.js';
import { SerializationFailedError } from '../errors/publish.js';
import type { MessageKind } from '../errors/publish.js';
import type { EncodedData } from '../util/encoded-data.js';

const lossesByPayload = new WeakMap<Uint8Array, readonly Loss[]>();
/** Saves the lookup per event in a process without losses. */
let hasLosses = false;

export function recordLosses(payload: Uint8Array, losses: readonly Loss[]): void {
  hasLosses = true;
  lossesByPayload.set(payload, losses);
}

/** A property whose contents JSON loses: it becomes `{}`. */
export interface Loss {
  readonly path: string;
  readonly name: string;
  readonly reason: string;
}

/** The paths of the properties that `encodeJson` has turned into `{}` in this payload; `undefined` if there are none. */
export function emptiedIn(payload: EncodedData): readonly string[] | undefined {
  if (!hasLosses || typeof payload === 'string') return undefined;
  return lossesByPayload.get(payload)?.map(({ path }) => path);
}

/** Finds properties that JSON silently turns into `{}`; throws if that happens to the data as a whole. */
export function findLosses(data: unknown, kind: MessageKind = 'event'): readonly Loss[] {
  const verb = kind === 'event' ? 'emit' : 'send';
  const losses: Loss[] = [];
  let isWhole = true;
  walkJson(data, (path, name, value) => {
    const isData = isWhole;
    isWhole = false;
    const reason = typeof value === 'object' && value !== null ? emptyJsonReason(value, verb) : undefined;
    if (reason === undefined) return;
    if (isData) throw new SerializationFailedError(reason, { kind });
    losses.push({ path, name, reason });
  });
  return losses;
}

/**
 * Finds the property on which JSON.stringify threw: a BigInt, a circular reference, or a throwing getter or `toJSON()`,
 * such as an ORM relation that is not loaded. Empty for the data itself.
 */
export function findUnserializablePath(data: unknown): string {
  let last = { path: '', isRefused: false };
  try {
    walkJson(data, (path, _name, value, isSeen) => {
      last = { path, isRefused: typeof value === 'bigint' || isSeen };
      const unreadable = isSeen ? undefined : unreadableIn(value);
      if (unreadable !== undefined) last = { path: joinPath(path, unreadable), isRefused: true };
    });
  } catch {
    // The expected failure, whose path was recorded.
  }
  return last.isRefused ? last.path : '';
}

/** JSON.stringify throws before it visits such a property, so probe its parent. */
function unreadableIn(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  return Object.keys(value).find((name) => {
    try {
      const property = (value as Record<string, { toJSON?: (key: string) => unknown } | null | undefined>)[name];
      if (typeof property?.toJSON === 'function') property.toJSON(name);
      return false;
    } catch {
      return true;
    }
  });
}

/** Visits each value in the order of JSON.stringify. `isSeen` is true for an object that was visited before. */
function walkJson(data: unknown, visit: (path: string, name: string, value: unknown, isSeen: boolean) => void): void {
  const paths = new Map<unknown, string>();
  JSON.stringify(data, function (this: unknown, name: string, value: unknown) {
    const path = joinPath(paths.get(this) ?? '', name);
    visit(path, name, value, paths.has(value));
    if (typeof value === 'object' && value !== null) paths.set(value, path);
    return value;
  });
}

function joinPath(parent: string, name: string): string {
  return parent === '' ? name : `${parent}.${name}`;
}

/**
 * Rejects promises, observables and iterators as event data, with any serializer.
 * @throws SerializationFailedError (STAN_SERIALIZATION_FAILED)
 */
export function assertEmittable(data: unknown): void {
  if (typeof data !== 'object' || data === null) return;
  const reason = pendingReason(data, 'emit');
  if (reason === undefined) return;
  throw new SerializationFailedError(reason);
}

/**
 * Why JSON would lose the contents of a value, completing "the data cannot be serialized: …"; `undefined` if it keeps them.
 * JSON.stringify has already replaced values that have a `toJSON`.
 */
function emptyJsonReason(value: object, verb: string): string | undefined {
  const reason = pendingReason(value, verb);
  if (reason !== undefined) return reason;
  if (Object.keys(value).length > 0) return undefined;
  if (types.isMap(value) || types.isSet(value))
    return `JSON cannot represent a Map or a Set; ${verb} an array or an object made from it`;
  if (types.isNativeError(value)) return `JSON cannot represent an Error; ${verb} its message`;
  return undefined;
}

function pendingReason(value: object, verb: string): string | undefined {
  if (types.isProxy(value)) return undefined;
  // Named reads use V8's inline caches; computed reads are slower.
  const { then, subscribe, next } = value as { then?: unknown; subscribe?: unknown; next?: unknown };
  if (types.isPromise(value) || typeof then === 'function') {
    ignoreRejection(value);
    return 'it is a promise; await it first';
  }
  if (typeof subscribe === 'function' && isMethod(value, 'pipe'))
    return `it is an observable; ${verb} its value, for example with firstValueFrom()`;
  if (typeof next === 'function' && (isMethod(value, Symbol.iterator) || isMethod(value, Symbol.asyncIterator)))
    return `it is an iterator; ${verb} its values`;
  return undefined;
}

function isMethod(value: object, name: PropertyKey): boolean {
  return typeof (value as Record<PropertyKey, unknown>)[name] === 'function';
}
