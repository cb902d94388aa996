import { types } from 'node:util';

/**
 * The parts of a value that are not plain data: class instances, proxies, functions and objects with accessors. They may hold
 * hidden state, as an ORM entity that believes it is saved. Dates, bytes, maps and sets are plain data.
 */
export function findInstances(root: unknown): object[] {
  const instances: object[] = [];
  // A set visits what is added during the loop, and each value once, so cycles and depth are no problem.
  const values = new Set([root]);
  for (const value of values) {
    if (typeof value === 'function') instances.push(value);
    if (typeof value !== 'object' || value === null || types.isDate(value) || ArrayBuffer.isView(value)) continue;
    if (types.isProxy(value) || !hasPlainPrototype(value)) {
      instances.push(value);
      continue;
    }
    if (types.isMap(value) || types.isSet(value)) values.add([...value]);
    for (const key of Reflect.ownKeys(value)) {
      const descriptor = Object.getOwnPropertyDescriptor(value, key) ?? {};
      if (!('value' in descriptor)) instances.push(value);
      else if (typeof descriptor.value === 'object' || typeof descriptor.value === 'function')
        values.add(descriptor.value);
    }
  }
  return instances;
}

/** By the length of the prototype chain, since Jest runs tests in a realm with its own `Object` and `Array`. */
export function hasPlainPrototype(value: object): boolean {
  let depth = 0;
  for (let link = Reflect.getPrototypeOf(value); link !== null; link = Reflect.getPrototypeOf(link)) depth += 1;
  return depth <= (Array.isArray(value) || types.isMap(value) || types.isSet(value) ? 2 : 1);
}
