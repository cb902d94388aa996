import { inspect } from 'node:util';
import type { InspectOptions } from 'node:util';

/**
 * Limits what `inspect()` and `JSON.stringify()` show of an object, or of all instances if given a prototype. The objects
 * that apps get lead to a connection, and so to its password.
 * @param describe - Nest 10 merges dynamic modules with equal JSON, so it should tell two providers apart
 */
export function hideInternals<Target extends object>(
  target: Target,
  describe: (self: Target) => object = () => ({}),
): Target {
  const methods = {
    toJSON(this: Target): object {
      // A prototype, or a mock that was created from it, has no fields.
      try {
        return describe(this);
      } catch {
        return {};
      }
    },
    [inspect.custom](this: Target, _depth: number, options: InspectOptions): string {
      return `${this.constructor.name} ${inspect(methods.toJSON.call(this), options)}`;
    },
  };
  for (const key of Reflect.ownKeys(methods))
    Object.defineProperty(target, key, { value: Reflect.get(methods, key), writable: true, configurable: true });
  return target;
}
