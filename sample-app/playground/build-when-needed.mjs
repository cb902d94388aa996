import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The folder of the project. */
export const project = join(dirname(fileURLToPath(import.meta.url)), '..', '..');

const sources = ['lib', 'sample-app', 'package.json', 'tsconfig.json', 'tsconfig.build.json'];

/**
 * Runs `npm run build` if a source is newer than the last build; false if that failed. Its messages go to the
 * terminal. Two programs that see the same change take turns, and the second one finds that nothing is left to do.
 */
export function buildWhenNeeded() {
  if (!buildIsNeeded()) return true;
  const release = takeTurn();
  try {
    if (!buildIsNeeded()) return true;
    console.log('Building ...');
    // On Windows, npm is a batch file and needs a shell.
    return spawnSync('npm run --silent build', { cwd: project, stdio: 'inherit', shell: true }).status === 0;
  } finally {
    release();
  }
}

/** True if a source is newer than the last build, or if there is no build. */
export function buildIsNeeded() {
  const built = changedAt(join(project, 'dist', 'sample-app', 'playground', 'main.js'));
  const library = changedAt(join(project, 'dist', 'lib', 'index.js'));
  return Math.min(built, library) < Math.max(...sources.map((source) => newest(join(project, source))));
}

/** Exclusive file creation is the lock. A lock whose owner has died is taken over. */
function takeTurn() {
  const lock = join(project, '.data', 'build.lock');
  mkdirSync(dirname(lock), { recursive: true });
  for (;;) {
    try {
      writeFileSync(lock, String(process.pid), { flag: 'wx' });
      return () => rmSync(lock, { force: true });
    } catch (error) {
      if (error.code !== 'EEXIST') throw error;
    }
    if (!ownerIsAlive(lock)) rmSync(lock, { force: true });
    // Synchronous, like the build itself: there is nothing else to do meanwhile.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
  }
}

function ownerIsAlive(lock) {
  try {
    process.kill(Number(readFileSync(lock, 'utf8')), 0);
    return true;
  } catch {
    return false;
  }
}

function newest(path) {
  const found = statSync(path, { throwIfNoEntry: false });
  if (!found) return 0;
  if (!found.isDirectory()) return /\.(tsx?|css|json)$/.test(path) ? found.mtimeMs : 0;
  return Math.max(
    0,
    ...readdirSync(path)
      .filter((name) => name !== 'node_modules')
      .map((name) => newest(join(path, name))),
  );
}

function changedAt(path) {
  return statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
}
