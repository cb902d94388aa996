import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

/**
 * The version of an installed package, resolved through the packages in `via`. `undefined` if it cannot be read, as in
 * a bundle. It reads files synchronously, so use it only for errors and at the start.
 */
export function installedVersion(name: string, via: readonly string[] = []): string | undefined {
  try {
    const entryPoint = [...via, name].reduce((from, next) => createRequire(from).resolve(next), import.meta.url);
    return versionAbove(dirname(entryPoint), name);
  } catch {
    return undefined;
  }
}

/**
 * Many packages do not export their package.json, so this searches upward from the entry point. Node's `findPackageJSON()`
 * finds nothing under Yarn's Plug'n'Play.
 */
export function versionAbove(folder: string, name: string): string | undefined {
  const found = readPackage(join(folder, 'package.json'));
  if (found?.name === name) return found.version;
  const parent = dirname(folder);
  return parent === folder ? undefined : versionAbove(parent, name);
}

function readPackage(path: string): { readonly name?: string; readonly version?: string } | undefined {
  try {
    return JSON.parse(readFileSync(path, 'utf8')) as { name?: string; version?: string };
  } catch {
    return undefined;
  }
}
