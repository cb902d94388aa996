import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import type { Plugin } from 'vitest/config';
import pkg from '../../package.json' with { type: 'json' };

const root = join(import.meta.dirname, '..', '..');

/** Resolves the library's public names to the package installed in `app`. Internal modules still come from the source. */
export function usePackageFrom(app: string): Plugin {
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
export function useDependenciesFrom(folder: string): Plugin {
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
