import { EventEmitter } from 'node:events';
import { types } from 'node:util';

import { tryInspect } from '../delivery/classify-failure.js';
import { findInstances } from './plain-data.js';

/**
 * Finds the class instances that a failed write has changed, such as an entity that now believes it is saved. A handler may
 * add them again from a cache. Only the items themselves and the ORM entities in them are checked: any other instance may be
 * shared, such as a tenant, and change for reasons of its own.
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
      const after = readState(instance) ?? [];
      if (before.length === after.length && before.every((value, index) => Object.is(value, after[index]))) continue;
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
