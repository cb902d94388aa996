import { isDeepStrictEqual, types } from 'node:util';

import { tryInspect } from '../delivery/failures/classify-failure.js';
import { hasPlainPrototype } from './rolled-back-instances.js';

/**
 * The plain data of a batch's item, as it was before its first write. An item that has changed since is not reset in place,
 * because the app may share it, such as an entry of a cache.
 */
export class SavedItem<Item> {
  /** True only if `findInstances()` would find nothing in the item, which saves that second walk. */
  readonly isPlain: boolean;
  private readonly saved: Item | undefined;
  private copy: Item | undefined;

  constructor(private readonly item: Item) {
    const walk = startWalk();
    this.saved = tryInspect(() => copyPlainData(item, walk));
    this.isPlain = walk.isPlain && this.saved !== undefined;
  }

  /** Returns what a repeated write gets: the item if it is unchanged, or else a copy of what was saved. */
  restore(): Item {
    const { item, saved } = this;
    this.copy = tryInspect(() => (isDeepStrictEqual(item, saved) ? undefined : copyPlainData(saved, startWalk())));
    return this.copy ?? item;
  }

  /** Passes on what the successful write has set on a copy, since the handler may read a generated id from its item. */
  keepResults(): void {
    const { item, saved, copy } = this as unknown as Record<string, Record<string, unknown> | undefined>;
    if (item === undefined || copy === undefined || ArrayBuffer.isView(copy)) return;
    tryInspect(() => {
      for (const [key, value] of Object.entries(copy))
        if (!isDeepStrictEqual(value, saved?.[key])) Reflect.set(item, key, value);
    });
  }
}

interface Walk {
  readonly copies: Map<object, object>;
  isPlain: boolean;
}

function startWalk(): Walk {
  return { copies: new Map(), isPlain: true };
}

/** Keeps class instances, proxies, functions and accessors as they are. */
function copyPlainData<T>(value: T, walk: Walk): T {
  const { copies } = walk;
  if (typeof value === 'function') walk.isPlain = false;
  if (typeof value !== 'object' || value === null) return value;
  if (copies.has(value)) return copies.get(value) as T;
  if (types.isDate(value)) return new Date(value.getTime()) as T;
  if (types.isTypedArray(value)) return (Buffer.isBuffer(value) ? Buffer.from(value) : value.slice()) as T;
  if (types.isProxy(value) || !hasPlainPrototype(value)) {
    walk.isPlain = false;
    return value;
  }
  const copy = Array.isArray(value) ? [] : types.isMap(value) ? new Map() : types.isSet(value) ? new Set() : {};
  Reflect.setPrototypeOf(copy, Reflect.getPrototypeOf(value));
  copies.set(value, copy);
  if (types.isMap(value)) {
    // A key is found by its identity, so it is neither copied nor inspected.
    walk.isPlain = false;
    for (const [key, entry] of value) (copy as Map<unknown, unknown>).set(key, copyPlainData(entry, walk));
  }
  if (types.isSet(value)) for (const entry of value) (copy as Set<unknown>).add(copyPlainData(entry, walk));
  for (const key of Reflect.ownKeys(value)) {
    const descriptor = Object.getOwnPropertyDescriptor(value, key) ?? {};
    if ('value' in descriptor) descriptor.value = copyPlainData<unknown>(descriptor.value, walk);
    else walk.isPlain = false;
    // An assignment is several times as fast, but would use an inherited setter such as that of `__proto__`.
    if (isOrdinary(descriptor) && !(key in copy)) (copy as Record<PropertyKey, unknown>)[key] = descriptor.value;
    else Reflect.defineProperty(copy, key, descriptor);
  }
  return copy as T;
}

function isOrdinary({ writable, enumerable, configurable }: PropertyDescriptor): boolean {
  return writable === true && enumerable === true && configurable === true;
}
