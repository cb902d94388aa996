import classPackages from '../../../core/payload/class-packages.cjs';

/**
 * Makes the same instance as class-transformer for a class without its decorators, in a sixth of the time. Undefined if a value is
 * an object, or has the name of a member of the class.
 */
export function plainInstanceOf(type: new () => object, value: object): object | undefined {
  const entries: [string, unknown][] = Object.entries(value);
  for (const [key, part] of entries)
    if (key in type.prototype || key === 'prototype' || (part !== null && !simpleTypes.includes(typeof part)))
      return undefined;
  const instance = new type() as Record<string, unknown>;
  for (const [key, part] of entries) if (typeof instance[key] !== 'function') instance[key] = part;
  return instance;
}

const simpleTypes = ['string', 'number', 'boolean'];

/** Whether neither the class nor a base of it has a decorator of the class-transformer to which this function belongs. */
export function isUndecorated(type: unknown, plainToInstance: unknown): boolean {
  const { transformer, notes } = classPackages.transformerWithMetadata();
  if (transformer?.plainToInstance !== plainToInstance) return false;
  const kinds = ['_typeMetadatas', '_transformMetadatas', '_exposeMetadatas', '_excludeMetadatas'].map(
    (kind) => notes?.[kind],
  );
  for (let one = type; one !== Function.prototype; one = Object.getPrototypeOf(one))
    if (!kinds.every((kind) => kind instanceof Map && !kind.has(one))) return false;
  return true;
}
