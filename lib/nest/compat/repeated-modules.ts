// Nest 10 merges dynamic modules that have the same JSON, which omits what a factory has captured. Apps may rely on that
// merge, so this file undoes it only for an unchanged registration, and can tell afterwards what Nest would have merged.
import type { DynamicModule, Provider } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { isDeepStrictEqual } from 'node:util';

import { isNest10 } from './nest-versions.js';

export type NestModule = NonNullable<ReturnType<ModulesContainer['get']>>;

/**
 * Keeps registrations apart on Nest 10 if their `hidden` details differ. A module that the app changes or imports is still
 * merged, since the app's controllers and providers would otherwise exist twice.
 */
export function keepOnlyItselfDistinct(module: DynamicModule, hidden: unknown): DynamicModule {
  if (!isNest10()) return module;
  // Nest merges this import regardless of the details.
  const mergeKey = { module: MergeKeyModule, providers: [{ provide: mergeKeyToken, useValue: true }], of: module };
  const build = (): DynamicModule & { toJSON: unknown } => ({
    ...module,
    imports: [...(module.imports ?? []), mergeKey],
    providers: [...(module.providers ?? [])],
    toJSON,
  });

  function toJSON(this: Partial<DynamicModule>): object {
    // Nest serializes a module without its class, and the modules that it imports with theirs.
    if (this.module !== undefined) {
      for (const provider of module.providers ?? []) wrappedProviders.add(provider);
      return { ...this, toJSON: undefined };
    }
    if (isDeepStrictEqual({ ...this, module: module.module }, build())) return { ...this, toJSON: undefined, hidden };
    // This object is Nest's own copy, from which it builds the module, so the app's objects stay as they are.
    // Unlike an assignment, this does not throw if an app serializes a frozen copy itself.
    Reflect.set(this, 'imports', this.imports?.filter((imported) => imported !== mergeKey) ?? []);
    return { ...this, toJSON: undefined };
  }
  return build();
}

/** Whether two modules are separate only because of `keepOnlyItselfDistinct()`. */
export function areRepeats(first: NestModule, second: NestModule): boolean {
  const mergeKey = [...first.imports].find(({ providers }) => providers.has(mergeKeyToken));
  return mergeKey !== undefined && second.imports.has(mergeKey) && first.metatype === second.metatype;
}

/**
 * Whether Nest has merged the app's dynamic module that imported this registration, and so dropped the import. A lazily
 * loaded registration has no importer either, but never had one.
 * @param provider - any provider of the registration
 */
export function isOrphaned(module: NestModule, provider: Provider, modules: readonly NestModule[]): boolean {
  return wrappedProviders.has(provider) && !modules.some(({ imports }) => imports.has(module));
}

/** The providers of registrations that a dynamic module imports. */
const wrappedProviders = new WeakSet<Provider>();

// The command reads an app that has loaded another copy of this package.
const mergeKeyToken = Symbol.for('nestjs-stan.mergeKey');

// eslint-disable-next-line @typescript-eslint/no-extraneous-class -- Nest identifies a module by its class
class MergeKeyModule {}
