// Builds and packs the package as npm would publish it: `node scripts/pack.mjs FILE.tgz`. Reuses an up-to-date build.
// It leaves bundled files in dist/, so run `npm run build` before anything that needs the unbundled ones.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { buildIsNeeded } from '../sample-app/playground/build-when-needed.mjs';

const root = join(import.meta.dirname, '..');
const [file] = process.argv.slice(2);
if (file === undefined) throw new Error('which file? node scripts/pack.mjs FILE.tgz');
const wanted = resolve(file);
const run = (args) => execFileSync('npm', args, { cwd: root, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });

const isBundled = existsSync(join(root, 'dist', 'cjs'));
if (isBundled || buildIsNeeded()) run(['run', '--silent', 'build:package']);
else execFileSync(process.execPath, [join(root, 'scripts', 'build-package.mjs')], { cwd: root, stdio: 'inherit' });
mkdirSync(dirname(wanted), { recursive: true });
const folder = mkdtempSync(join(dirname(wanted), 'pack-'));
const manifest = (...args) => execFileSync(process.execPath, [join(root, 'scripts', 'packed-manifest.mjs'), ...args]);
manifest();
let packed;
try {
  packed = run(['pack', '--json', '--ignore-scripts', '--loglevel=error', '--pack-destination', folder]);
} finally {
  manifest('--restore');
}
// npm 12 prints an object with the package as its key, and earlier versions an array.
const [{ filename, size, entryCount }] = Object.values(JSON.parse(packed));
renameSync(join(folder, filename), wanted);
rmSync(folder, { recursive: true });
console.log(`packed ${filename}: ${entryCount} files, ${Math.round(size / 1024)} kB`);
