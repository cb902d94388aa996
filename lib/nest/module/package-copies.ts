import { Module, Scope } from '@nestjs/common';
import type { DynamicModule, FactoryProvider, InjectionToken } from '@nestjs/common';

import { DuplicatePackageError } from '../../core/errors/options.js';

/** One loaded copy of this package. Other releases read this record, so fields may only be added. */
interface PackageCopy {
  readonly url: string;
  /** The classes that its `forRoot()` provides. */
  readonly tokens: InjectionToken[];
  /** Whether the app has used its `StanModule`, which may then provide those classes. */
  hasModule: boolean;
}

const key = Symbol.for('nestjs-stan.copies');
const shared = globalThis as { [key]?: PackageCopy[] | undefined };
const copies = (shared[key] ??= []);
const own: PackageCopy = { url: import.meta.url, tokens: [], hasModule: false };

export function registerCopy(tokens: readonly InjectionToken[]): void {
  own.tokens.push(...tokens);
  copies.push(own);
}

export function markModuleUsed(): void {
  own.hasModule = true;
}

@Module({})
class StanCopyGuards {}

/** Nest reads the getters when it creates the app. `forRoot()` may run before the app has imported another copy. */
export function importCopyGuards(): DynamicModule {
  return {
    module: StanCopyGuards,
    global: true,
    get providers() {
      return createCopyGuards();
    },
    get exports() {
      return createCopyGuards();
    },
  };
}

/**
 * Providers for the classes of other copies, which fail with the cause where Nest would report an unknown dependency.
 * Nest creates a transient provider only if something injects it, so a copy that just defines contracts does no harm.
 */
function createCopyGuards(): FactoryProvider[] {
  return copies
    .filter((copy) => copy !== own && !copy.hasModule)
    .flatMap(({ tokens, url }) =>
      tokens.map((provide) => ({
        provide,
        scope: Scope.TRANSIENT,
        useFactory: () => {
          throw new DuplicatePackageError([own.url, url]);
        },
      })),
    );
}

/** The error for an app whose `StanModule` is from another copy. Releases before 0.4.0 do not record their location. */
export function createForeignModuleError(): DuplicatePackageError {
  return new DuplicatePackageError(copies.filter((copy) => copy === own || copy.hasModule).map(({ url }) => url));
}
