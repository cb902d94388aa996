import type { MetadataStorage } from 'class-validator';

import { isPromise } from './codec.js';

/**
 * Runs class-validator's `validate()`. If one validator throws, it abandons the promises of earlier ones, and their rejections
 * would end the process. No public API reaches those promises, so the storage hands out wrapped constraints during this call.
 */
export function guardPromises<T>(storage: MetadataStorage, validate: () => Promise<T>): Promise<T> {
  const own = Object.getOwnPropertyDescriptor(storage, 'getTargetValidatorConstraints');
  const getConstraints = storage.getTargetValidatorConstraints.bind(storage);
  let hasThrown = false;
  // An abandoned promise never settles: after `false`, class-validator would build a message, which may throw.
  const guard = (result: boolean | Promise<boolean>): boolean | Promise<boolean> =>
    isPromise(result)
      ? Promise.resolve(result).finally(() => (hasThrown ? new Promise(() => undefined) : undefined))
      : result;
  storage.getTargetValidatorConstraints = (target) =>
    getConstraints(target).map((constraint) => ({
      target: constraint.target,
      name: constraint.name,
      async: constraint.async,
      instance: {
        defaultMessage: (args) => constraint.instance.defaultMessage?.(args) ?? '',
        validate: (value, args) => guard(constraint.instance.validate(value, args)),
      },
    }));
  try {
    return validate();
  } catch (error) {
    hasThrown = true;
    throw error;
  } finally {
    if (own === undefined) Reflect.deleteProperty(storage, 'getTargetValidatorConstraints');
    else Object.defineProperty(storage, 'getTargetValidatorConstraints', own);
  }
}
