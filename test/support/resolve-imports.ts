import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import type { Plugin, ViteUserConfig } from 'vitest/config';
import pkg from '../../package.json' with { type: 'json' };

const root = join(import.meta.dirname, '..', '..');

// Set by scripts/test-released.mjs and scripts/test-versions.mjs.
const { TEST_PACKAGE: appWithPackage, TEST_DEPENDENCIES: otherVersions } = process.env;

/**
 * The tests import the library by its public names, from source. Vitest passes `ssr.resolve.conditions` to Node, which
 * adds `import` or `require` itself. With `import` listed there, pg would get pg-pool's ES module and fail.
 */
const source = 'nestjs-stan:source';
const fromSource = {
  resolve: { conditions: [source, 'node', 'import', 'module', 'default'] },
  ssr: { resolve: { conditions: [source, 'node', 'default'], externalConditions: [source, 'node'] } },
};

/** Vite's own pattern leaves `.cts` out. */
const oxc = { include: /\.([cm]?ts|[jt]sx)$/ };

/** Vite's settings for where the tests find the library and its dependencies. */
export function resolveImports(): ViteUserConfig {
  if (appWithPackage) return { oxc, plugins: [usePackageFrom(appWithPackage)] };
  return { ...fromSource, oxc, plugins: otherVersions ? [useDependenciesFrom(otherVersions)] : [] };
}

/** Vitest's cache key misses `exports` and the compiler options, so the folder's name covers them. */
const compilerInputs = JSON.stringify(pkg.exports) + readFileSync(join(root, 'tsconfig.json'), 'utf8');
export const moduleCache = {
  fsModuleCache: !otherVersions && !appWithPackage,
  fsModuleCachePath: join(root, '.cache', 'vitest', hash('sha1', compilerInputs).slice(0, 12)),
};

/** Resolves the library's public names to the package installed in `app`. Internal modules still come from the source. */
function usePackageFrom(app: string): Plugin {
  const installed = createRequire(resolve(app, 'package.json'));
  const publicNames = new Map(
    Object.entries(pkg.exports).flatMap(([path, target]) =>
      typeof target === 'object'
        ? [[join(root, target['nestjs-stan:source']), path.replace(/^\./, pkg.name)] as const]
        : [],
    ),
  );
  return {
    name: 'installed-package',
    enforce: 'pre',
    resolveId(id, importer) {
      // Tests run the commands from source, and these must not mix two copies of the admin API's errors.
      if (importer?.startsWith(join(root, 'lib', 'cli')) && id.endsWith('/admin/index.js')) return undefined;
      const file = importer === undefined ? id : join(importer, '..', id).replace(/\.js$/, '.ts');
      const name = publicNames.get(file) ?? id;
      return name === pkg.name || name.startsWith(`${pkg.name}/`) ? installed.resolve(name) : undefined;
    },
  };
}

/** Resolves the dependencies of the package.json in `folder` to the copies installed there. */
function useDependenciesFrom(folder: string): Plugin {
  const installed = createRequire(resolve(folder, 'package.json'));
  const names = Object.keys(installed('./package.json').dependencies);
  return {
    name: 'installed-dependencies',
    enforce: 'pre',
    resolveId: (id) => (names.some((name) => `${id}/`.startsWith(`${name}/`)) ? installed.resolve(id) : undefined),
    // Vite leaves `require()` to Node, which would load the project's copy.
    transform(code, id) {
      if (!id.endsWith('.cts')) return undefined;
      return code.replaceAll(/require\('([^']+)'\)/g, (call, name: string) =>
        names.includes(name) ? `require(${JSON.stringify(installed.resolve(name))})` : call,
      );
    },
  };
}
