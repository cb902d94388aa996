import { patternMetadataKey } from '../metadata/handler-metadata.js';

/** Shared by all copies of this package, since the first one to load sees the most decorators. */
const registryKey = Symbol.for('nestjs-stan.methodsWithPatterns');
const patchedKey = Symbol.for('nestjs-stan.notesPatterns');
const shared = globalThis as { [registryKey]?: Set<object> | undefined };
const methods = (shared[registryKey] ??= new Set());

/** Every function that a pattern decorator was applied to, including those that another decorator has replaced since. */
export const methodsWithPatterns: ReadonlySet<object> = methods;

/** Each server calls this again: a copy of reflect-metadata that is loaded later replaces the patched function. */
export function patchDefineMetadata(): void {
  const { defineMetadata } = Reflect;
  if (Object.hasOwn(defineMetadata, patchedKey)) return;
  const tracking = (key: unknown, value: unknown, target: object, ...property: PropertyKey[]): void => {
    if (key === patternMetadataKey) methods.add(target);
    Reflect.apply(defineMetadata, Reflect, [key, value, target, ...property]);
  };
  Reflect.defineMetadata = Object.assign(tracking, { [patchedKey]: true });
}

// The only patch that cannot wait for a server: decorators run when controllers are imported. See `sideEffects` in package.json.
patchDefineMetadata();
