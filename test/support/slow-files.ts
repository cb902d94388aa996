import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..', '..');

/** The files that `npm test` leaves out. Vitest's `--tagsFilter` would still load them, and report their tests as skipped. */
export function findSlowFiles(): string[] {
  return ['test', 'sample-app']
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((path) => join(folder, path)),
    )
    .filter(
      (path) => path.endsWith('.spec.ts') && /^\/\/ @module-tag slow$/m.test(readFileSync(join(root, path), 'utf8')),
    )
    .map((path) => path.replaceAll('\\', '/'));
}
