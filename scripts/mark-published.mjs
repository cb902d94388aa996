// Prepares the README and the manual for the first publish: `node scripts/mark-published.mjs` removes each passage from
// `unpublished:start` to `unpublished:end`. A passage marked `unpublished:start install` becomes the npm command.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const { name, version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const distTag = version.includes('-') ? '@next' : '';
const install = ['', '```bash', `npm i ${name}${distTag} class-validator class-transformer`, '```', ''].join('\n');
const passage = /\n<!-- unpublished:start( install)? -->\n.*?<!-- unpublished:end -->\n/gs;
const manual = readdirSync(join(root, 'docs'), { recursive: true }).filter((page) => page.endsWith('.md'));

for (const page of ['README.md', ...manual.map((path) => join('docs', path))]) {
  const text = readFileSync(join(root, page), 'utf8').replaceAll('\r\n', '\n');
  const published = text.replaceAll(passage, (_, isInstall) => (isInstall ? install : ''));
  if (/unpublished:(start|end)/.test(published)) {
    console.error(`${page} was not updated: each "unpublished" marker needs its own line and a matching start or end`);
    process.exitCode = 1;
    continue;
  }
  if (published === text) continue;
  writeFileSync(join(root, page), published);
  console.log(`updated ${page}`);
}
