import { readFileSync } from 'node:fs';
import { createRequire, findPackageJSON } from 'node:module';

/**
 * The version of an installed package, resolved through the packages in `via`. `undefined` if it cannot be read, as in
 * a bundle. It reads files synchronously, so use it only for errors and at the start.
 */
export function installedVersion(name: string, via: readonly string[] = []): string | undefined {
  try {
    // Unlike findPackageJSON(), resolve() follows the links by which pnpm gives a package its dependencies.
    return readVersion(
      name,
      via.reduce((from, next) => createRequire(from).resolve(next), import.meta.url),
    );
  } catch {
    return undefined;
  }
}

/** The version of the package that `file` gets if it imports `name`. Throws if there is none. */
export function readVersion(name: string, file: string): string | undefined {
  const manifest = readFileSync(findPackageJSON(name, file) ?? '', 'utf8');
  return (JSON.parse(manifest) as { readonly version?: string }).version;
}
