import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..', '..');

/** Sorts the test files by their tag. Vitest's `--tagsFilter` would load them all, and report the others as skipped. */
export function findTestFiles(): { quick: string[]; slow: string[] } {
  const all = ['test', 'sample-app']
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((path) => join(folder, path)),
    )
    .filter((path) => path.endsWith('.spec.ts'))
    .map((path) => path.replaceAll('\\', '/'));
  const slow = all.filter((path) => /^\/\/ @module-tag slow$/m.test(readFileSync(join(root, path), 'utf8')));
  return { quick: all.filter((path) => !slow.includes(path)), slow };
}
