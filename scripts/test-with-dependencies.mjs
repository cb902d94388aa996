// Runs tests with other versions of some packages, for the test-*-versions.mjs scripts.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');

/**
 * Installs `dependencies` into a folder of .cache, and runs Vitest with them in place of the project's own.
 * @param {string[]} path - the folder, below .cache
 * @param {Record<string, string>} dependencies
 * @param {string[]} args - for Vitest
 */
export function testWithDependencies(path, dependencies, args) {
  const folder = join(root, '.cache', ...path);
  // Without an earlier installation, a range resolves to its newest release.
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, dependencies }));
  // Peers such as rxjs are left out, so that the packages find the project's own copies.
  const flags = ['--legacy-peer-deps', '--ignore-scripts', '--no-audit', '--no-fund', '--no-package-lock'];
  if (!run('npm', ['install', '--prefix', folder, '--loglevel=error', ...flags], folder))
    return { folder, outcome: 'the installation FAILED' };
  const vitest = [join(root, 'node_modules', 'vitest', 'vitest.mjs'), 'run', '--maxWorkers=1', ...args];
  // The report file of .ci/run counts the main test run, which this one would overwrite.
  const isPassed = run(process.execPath, vitest, root, { TEST_DEPENDENCIES: folder, TEST_REPORT_FILE: '' });
  return { folder, outcome: isPassed ? 'passed' : 'FAILED' };
}

/** Such as "pg 8.11.0, knex 3.0.1". */
export function listVersions(folder, names) {
  const describe = (name) => {
    const file = join(folder, 'node_modules', name, 'package.json');
    return `${name} ${existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')).version : 'missing'}`;
  };
  return names.map(describe).join(', ');
}

function run(command, args, cwd, env = {}) {
  return spawnSync(command, args, { cwd, env: { ...process.env, ...env }, stdio: 'inherit' }).status === 0;
}
