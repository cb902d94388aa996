// Runs tests on other versions of packages and servers: `node scripts/test-versions.mjs stack-oldest`. The argument is a
// name in version-sets.mjs, or a regular expression for several. Further arguments go to Vitest, and replace the set's
// own: `stack-oldest --project stores outbox`. Needs dist/.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, delimiter, dirname, join } from 'node:path';
import { installProgram } from './install-program.mjs';
import { versionSets } from './version-sets.mjs';

const root = join(import.meta.dirname, '..');
const [pattern = '', ...vitestArgs] = process.argv.slice(2);
const names = Object.keys(versionSets).filter((name) => new RegExp(`^(${pattern})$`).test(name));
if (names.length === 0) throw new Error(`"${pattern}" matches none of: ${Object.keys(versionSets).join(', ')}`);

for (const name of names) {
  try {
    testSet(name, versionSets[name]);
    console.log(`${name}: passed`);
  } catch (error) {
    console.error(`${name}: FAILED: ${error.message}`);
    process.exitCode = 1;
  }
}

function testSet(name, { packages, programs = {}, tests, script }) {
  const folder = join(root, '.cache', 'versions', name);
  const env = {
    ...process.env,
    TEST_DEPENDENCIES: folder,
    PATH: [join(folder, 'bin'), join(folder, 'node_modules', '.bin'), process.env.PATH].join(delimiter),
    // MikroORM compares its version with the packages of the working directory.
    MIKRO_ORM_ALLOW_VERSION_MISMATCH: '1',
  };
  const run = (command, ...args) => execFileSync(command, args, { cwd: root, env, stdio: 'inherit' });

  // Without an earlier installation, a range resolves to its newest release.
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(join(folder, 'bin'), { recursive: true });
  for (const [program, version] of Object.entries(programs)) {
    const path = installProgram(program, version, join(root, '.cache', 'programs', `${program}-${version}`));
    symlinkSync(path, join(folder, 'bin', basename(path)));
    if (program === 'postgres') env.POSTGRES_BIN = dirname(path);
    console.log(`${name}: ${program} ${/\d+\.[\d.]+/.exec(execFileSync(path, ['--version'], { encoding: 'utf8' }))}`);
  }

  writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, dependencies: packages }));
  // Peers such as rxjs are left out, so that the packages find the project's own copies.
  const flags = ['--legacy-peer-deps', '--ignore-scripts', '--no-audit', '--no-fund', '--no-package-lock'];
  run('npm', 'install', '--prefix', folder, '--loglevel=error', ...flags);
  for (const installed of Object.keys(packages)) {
    const { version } = JSON.parse(readFileSync(join(folder, 'node_modules', installed, 'package.json'), 'utf8'));
    console.log(`${name}: ${installed} ${version}`);
  }

  run('node', 'node_modules/vitest/vitest.mjs', 'run', ...(vitestArgs.length > 0 ? vitestArgs : tests));
  if (script && vitestArgs.length === 0) run('node', ...script);
}
