import { getNestPatterns } from './handler-metadata.js';

/**
 * Restores the metadata of handlers whose method another decorator has replaced, for example to measure, trace or retry
 * it. Nest reads patterns, guards, interceptors, pipes and filters from the function on the class, and ignores a
 * function without a pattern. Call this before Nest or the AsyncAPI generator reads a controller.
 * @param prototype - of the controller; its base classes are included
 */
export function restoreReplacedMethods(prototype: object): void {
  for (let current: object | null = prototype; current !== null; current = getParent(current)) {
    for (const [key, method] of getDecoratedMethods(current)) {
      const found = getOwnFunction(current, key);
      if (found !== undefined && found !== method && getNestPatterns(found) === undefined) copyMetadata(method, found);
    }
  }
}

/**
 * Records the method that a decorator is applied to. A function that has replaced a decorated method inherits its
 * metadata. `target` is the prototype, or the class of a static method.
 */
export function rememberDecorated(target: object, key: PropertyKey, method: object): void {
  const known = getDecoratedMethods(target);
  if (known.size === 0) Reflect.defineMetadata(decoratedKey, known, target);
  const below = known.get(key);
  if (below !== undefined && getNestPatterns(method) === undefined) copyMetadata(below, method);
  known.set(key, method);
}

/** The decorated methods of one class, without inherited ones, as they were when the decorator was applied. */
export function getDecoratedMethods(target: object): Map<PropertyKey, object> {
  const known: unknown = Reflect.getOwnMetadata(decoratedKey, target);
  return known === undefined ? new Map<PropertyKey, object>() : (known as Map<PropertyKey, object>);
}

/** Shared between copies of this package. */
const decoratedKey = Symbol.for('nestjs-stan.decoratedMethods');

/** Nest's decorators append to these lists; for all other metadata the topmost decorator wins. */
const enhancerLists: readonly unknown[] = ['__guards__', '__interceptors__', '__pipes__', '__exceptionFilters__'];

function copyMetadata(from: object, to: object): void {
  for (const key of Reflect.getOwnMetadataKeys(from) as unknown[]) {
    const below: unknown = Reflect.getOwnMetadata(key, from);
    const above: unknown = Reflect.getOwnMetadata(key, to);
    if (above === undefined) Reflect.defineMetadata(key, below, to);
    else if (enhancerLists.includes(key))
      Reflect.defineMetadata(key, [...(below as unknown[]), ...(above as unknown[])], to);
  }
}

function getOwnFunction(target: object, key: PropertyKey): object | undefined {
  const value: unknown = Object.getOwnPropertyDescriptor(target, key)?.value;
  return typeof value === 'function' ? value : undefined;
}

function getParent(prototype: object): object | null {
  return Object.getPrototypeOf(prototype) as object | null;
}
