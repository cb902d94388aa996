/**
 * A registry that all copies of this package in the process use: its ES modules beside its CommonJS build, or two versions. The
 * first copy that changes an object of Nest does it for all of them.
 */
export function sharedBetweenCopies<T extends object>(name: string, make: () => T): T {
  const key = Symbol.for(`nestjs-stan.${name}`);
  const globals = globalThis as Record<symbol, unknown>;
  return (globals[key] ??= make()) as T;
}
