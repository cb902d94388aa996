import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isGate } from './scope.js';

/** A test file declares each of its tags in a line `// @module-tag NAME` at its top. */
export const tags = [
  { name: 'slow', description: 'Not in `npm test`.' },
  { name: 'weekly', description: 'Neither in `npm test` nor in the gate.' },
  { name: 'weekly/embedded', description: 'Not in the gate on the embedded STAN broker.' },
  { name: 'weekly/real', description: 'Not in the gate on nats-streaming-server.' },
  { name: 'weekly/jetstream', description: 'Not in the gate on nats-server.' },
  { name: 'gate/embedded', description: 'In the gate on the embedded STAN broker, although its project is weekly.' },
  { name: 'gate/embedded-jetstream', description: 'The same for the embedded JetStream.' },
];

const root = join(import.meta.dirname, '..', '..');
const files = ['test', 'sample-app']
  .flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((path) => join(folder, path)),
  )
  .filter((path) => path.endsWith('.spec.ts'))
  .map((path) => ({
    path: path.replaceAll('\\', '/'),
    tags: new Set(readFileSync(join(root, path), 'utf8').match(/(?<=^\/\/ @module-tag )\S+/gm)),
  }));

/**
 * The files that a project leaves out of this run. Vitest's own `--tagsFilter` would still load them, and report their
 * tests as skipped.
 */
export function findExcludedFiles(mode: string, broker: string, isWeeklyProject: boolean): string[] {
  const isExcluded = (tags: Set<string>): boolean => {
    const isWeekly =
      tags.has('weekly') || tags.has(`weekly/${broker}`) || (isWeeklyProject && !tags.has(`gate/${broker}`));
    const isSlow = isWeekly || tags.has('slow');
    return (isGate && isWeekly) || (mode === 'quick' && isSlow) || (mode === 'slow' && !isSlow);
  };
  return files.filter((file) => isExcluded(file.tags)).map((file) => file.path);
}
