/**
 * Replaces a method of an object with `wrap(original)`, once. Each copy of this package in a process applies its own
 * patches, which act on its own servers only.
 * @returns false if there is no such method
 */
export function patchMethod<Method extends AnyMethod>(
  owner: object | undefined,
  name: string,
  wrap: (original: Method) => Method,
): boolean {
  const original: unknown = owner === undefined ? undefined : Reflect.get(owner, name);
  if (owner === undefined || typeof original !== 'function') return false;
  const names = patched.get(owner) ?? new Set();
  if (names.has(name)) return true;
  patched.set(owner, names.add(name));
  Object.defineProperty(owner, name, { value: wrap(original as Method), configurable: true, writable: true });
  return true;
}

type AnyMethod = (this: never, ...args: never[]) => unknown;

const patched = new WeakMap<object, Set<string>>();
