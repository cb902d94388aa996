// Nest 10 merges dynamic modules that have the same JSON, which omits what a factory has captured. Apps may rely on that
// merge, so this file undoes it only for an unchanged registration, and can tell afterwards what Nest would have merged.
import type { DynamicModule } from '@nestjs/common';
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
  // As of the last serialization, since the next app of a process may use the registration differently.
  let wasChanged = false;
  const { imports = [], providers = [] } = module;
  // Nest merges this import regardless of the details.
  const mergeKey = { module: MergeKeyModule, providers: [{ provide: mergeKeyToken, useValue: true }], of: module };
  const marker = { provide: wasChangedToken, useValue: () => wasChanged };
  const build = (): DynamicModule & { toJSON: unknown } => ({
    ...module,
    imports: [...imports, mergeKey],
    providers: [...providers, marker],
    toJSON,
  });

  function toJSON(this: Partial<DynamicModule>): object {
    // Nest serializes a module without its class, and the modules that it imports with theirs.
    const isImport = this.module !== undefined;
    wasChanged = !isDeepStrictEqual({ ...this, module: module.module }, build());
    return { ...this, toJSON: undefined, hidden: isImport || wasChanged ? undefined : hidden };
  }
  return build();
}

/** Whether two modules are separate only because of `keepOnlyItselfDistinct()`. */
export function areRepeats(first: NestModule, second: NestModule): boolean {
  const mergeKey = findMergeKey(first);
  return mergeKey !== undefined && mergeKey === findMergeKey(second) && first.metatype === second.metatype;
}

function findMergeKey({ providers, imports }: NestModule): NestModule | undefined {
  const wasChanged = providers.get(wasChangedToken)?.instance as (() => boolean) | undefined;
  return wasChanged?.() === false ? [...imports].find((module) => module.providers.has(mergeKeyToken)) : undefined;
}

// The command reads an app that has loaded another copy of this package.
const mergeKeyToken = Symbol.for('nestjs-stan.mergeKey');
const wasChangedToken = Symbol.for('nestjs-stan.wasChanged');

// eslint-disable-next-line @typescript-eslint/no-extraneous-class -- Nest identifies a module by its class
class MergeKeyModule {}
