import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..', '..');

/** A test file says where it runs with lines such as `// @module-tag slow`. */
export const moduleTags = [
  { name: 'slow', description: '`npm test` leaves it out' },
  { name: 'long', description: 'only .ci/long runs it' },
  { name: 'gate-on-stan', description: 'the gate leaves out its runs on JetStream' },
  { name: 'gate-on-jetstream', description: 'the gate leaves out its run on nats-streaming-server' },
  { name: 'starts-first', description: 'it takes so long that it should not run alone at the end' },
] as const;

export type ModuleTag = (typeof moduleTags)[number]['name'];

export function findTestFiles(): { path: string; tags: ModuleTag[] }[] {
  return globSync('{test,sample-app}/**/*.spec.ts', { cwd: root }).map((path) => ({
    path: path.replaceAll('\\', '/'),
    tags: readModuleTags(join(root, path)),
  }));
}

/** Vitest's `--tagsFilter` would load every file, and report the others as skipped. */
export function readModuleTags(file: string): ModuleTag[] {
  return (readFileSync(file, 'utf8').match(/(?<=^\/\/ @module-tag ).+/gm) ?? []) as ModuleTag[];
}
