import { isDeepStrictEqual } from 'node:util';

import { classToPlain, getInstanceClass, getTransformerStorage } from './transformer-storage.js';

/**
 * The keys in an object's JSON that its class hides with `@Exclude()`. Allocates nothing for plain data.
 * @param json - the result of the object's `toJSON()`, or else the object itself
 */
export function listExcludedKeys(instance: unknown, json: object): readonly string[] {
  const own = getExclusion(json);
  const isExcluded = own ?? (json === instance ? undefined : getExclusion(instance));
  if (isExcluded === undefined || Array.isArray(json)) return none;
  return Object.keys(json).filter((key) => {
    if (!isExcluded(key)) return false;
    const value: unknown = Reflect.get(json, key);
    if (value === undefined || typeof value === 'function') return false;
    // A `toJSON()` may write a mask or another property under that name.
    return own !== undefined || isDeepStrictEqual(value, Reflect.get(instance as object, key));
  });
}

/** Creates a replacer for one call of `JSON.stringify()`, which leaves out what `@Exclude()` hides. */
export function createExclusionReplacer(): (this: object, key: string, value: unknown) => unknown {
  // One copy per object, so that JSON.stringify() still detects a cycle.
  const copies = new Map<object, object>();
  return function (key, value) {
    if (typeof value !== 'object' || value === null) return value;
    const excluded = listExcludedKeys(Reflect.get(this, key), value);
    if (excluded.length === 0) return value;
    const kept = Object.keys(value).filter((name) => !excluded.includes(name));
    return copies.getOrInsert(value, Object.fromEntries(kept.map((name) => [name, Reflect.get(value, name)])));
  };
}

const none: readonly string[] = [];

type Exclusion = (key: string) => boolean;

const exclusions = new WeakMap<object, Exclusion | undefined>();

/** Undefined if the object's class excludes nothing. */
function getExclusion(instance: unknown): Exclusion | undefined {
  const type = getInstanceClass(instance);
  return type === undefined ? undefined : exclusions.getOrInsertComputed(type, readExclusion);
}

function readExclusion(type: object): Exclusion | undefined {
  const storage = getTransformerStorage();
  const excluded = new Set(storage?.getExcludedProperties(type, classToPlain));
  if (storage?.getStrategy(type) !== 'excludeAll') return excluded.size === 0 ? undefined : (key) => excluded.has(key);
  const exposed = new Set(storage.getExposedProperties(type, classToPlain));
  return (key) => excluded.has(key) || !exposed.has(key);
}
