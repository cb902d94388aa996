import { EventEmitter } from 'node:events';
import { types } from 'node:util';

import { tryInspect } from '../delivery/failures/classify-failure.js';

/**
 * Finds the class instances that a failed write has changed, such as an entity that now believes it is saved. A handler may
 * add them again from a cache. Only the items themselves and the ORM entities in them are checked: any other instance may be
 * shared, such as a tenant, and change for reasons of its own. It misses `#private` fields, an entity inside a new class
 * instance, and an entity that is in two writes at once.
 */
export class InstanceSnapshot {
  private readonly states = new Map<object, readonly unknown[] | undefined>();

  /** Call it before the write. */
  add(items: readonly unknown[]): void {
    const roots = new Set(items);
    const isChecked = (instance: object): boolean => roots.has(instance) || isOrmEntity(instance);
    for (const instance of tryInspect(() => findInstances(items).filter(isChecked)) ?? [])
      if (!this.states.has(instance)) this.states.set(instance, readState(instance));
  }

  markRolledBack(cause: unknown): void {
    for (const [instance, before = []] of this.states) {
      if (isSame(before, readState(instance) ?? [])) continue;
      rolledBack.set(instance, { cause });
      hasRolledBack = true;
    }
  }
}

/** If the item is or contains an instance that a failed write has changed, returns that write's error as `cause`. */
export function findRollback(item: unknown): ErrorOptions | undefined {
  if (!hasRolledBack) return undefined;
  const found = tryInspect(() => findInstances(item))?.find((instance) => rolledBack.has(instance));
  return found === undefined ? undefined : rolledBack.get(found);
}

/**
 * Call it before the item's first write. Returns a check whether the item cannot be written again: a class instance in it has changed
 * since, or its state cannot be compared. Plain data needs no check.
 */
export function watchItem(item: unknown): (() => boolean) | undefined {
  const instances = tryInspect(() => findInstances(item));
  if (instances?.length === 0) return undefined;
  // What is not plain data despite its prototype has accessors.
  if (instances === undefined || instances.some((found) => typeof found === 'function' || hasPlainPrototype(found)))
    return () => true;
  const before = tryInspect(() => readDeepState(instances));
  return () => before === undefined || !isSame(before, tryInspect(() => readDeepState(instances)) ?? []);
}

/** All values that the instances reach. Undefined if there are too many, or an ORM entity or a proxy is among them. */
function readDeepState(instances: readonly object[]): unknown[] | undefined {
  const state: unknown[] = [];
  const objects = new Set(instances);
  for (const object of objects) {
    if (types.isProxy(object) || isOrmEntity(object) || state.length > maxStateSize) return undefined;
    for (const value of readProperties(object)) {
      state.push(value);
      if (typeof value === 'object' && value !== null) objects.add(value);
    }
  }
  return state;
}

/** An instance may lead to a whole service. */
const maxStateSize = 10_000;

function isSame(before: readonly unknown[], after: readonly unknown[]): boolean {
  return before.length === after.length && before.every((value, index) => Object.is(value, after[index]));
}

/** Shared by all batches, since an entity may go to several. */
const rolledBack = new WeakMap<object, ErrorOptions>();
let hasRolledBack = false;

/** Where mongoose, MikroORM and Sequelize track whether an entity is saved. */
const ormStateKeys = ['$__', '__helper', 'isNewRecord'];

function isOrmEntity(instance: object): boolean {
  return ormStateKeys.some((key) => key in instance);
}

/** The instance's properties and theirs. ORMs keep an entity's state there; deeper down is what all entities share. */
function readState(instance: object): unknown[] | undefined {
  return tryInspect(() => {
    const own = readProperties(instance);
    return [...own, ...own.flatMap(readProperties)];
  });
}

/** Calls no getters, which may load data. */
function readProperties(value: unknown): unknown[] {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return [];
  // Pools, connections and clients are event emitters. They change with every query, and are no entities.
  if (value instanceof EventEmitter) return [];
  if (types.isMap(value) || types.isSet(value)) return [...value.values()];
  return Reflect.ownKeys(value).map((key): unknown => Object.getOwnPropertyDescriptor(value, key)?.value);
}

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
