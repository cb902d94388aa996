// The build of `npm test`: the same JavaScript as `npm run build`, without its type check and declarations, which take
// more than half of the time.
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const tsc = createRequire(import.meta.url).resolve('typescript/bin/tsc');
const flags = ['--noCheck', '--declaration', 'false', '--declarationMap', 'false'];

rmSync(join(root, 'dist'), { recursive: true, force: true });
execFileSync(process.execPath, [tsc, '-p', 'tsconfig.build.json', ...flags], { cwd: root, stdio: 'inherit' });
await import('./build-page.mjs');
