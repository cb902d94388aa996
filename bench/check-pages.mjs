// Fails unless the README and the benchmark page both show the figures in results.jsonl. Part of `npm run docs:check`.
import { readFileSync } from 'node:fs';

import { formatPages, readPublished } from './harness/published.mjs';

for (const [path, text] of await formatPages(readPublished())) {
  if (readFileSync(path, 'utf8') === text) continue;
  console.error(`${path} differs from bench/results.jsonl: undo the edit, or publish results as bench/README.md says`);
  process.exitCode = 1;
}
