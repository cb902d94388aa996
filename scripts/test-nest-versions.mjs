// Runs the tests of the patches and of requests on the oldest supported Nest and on the newest release of each major version.
// Only Nest's own packages are installed, into .cache/nest-versions. Other versions: `node scripts/test-nest-versions.mjs 12.3.0`.
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const ranges = process.argv.length > 2 ? process.argv.slice(2) : ['11.0.0', '11', '12'];
const packages = ['common', 'core', 'microservices', 'platform-express'].map((name) => `@nestjs/${name}`);
const tests = [
  'test/unit/nest/patches',
  'test/unit/nest/metadata',
  ...['contracts', 'failures', 'replies'].map((name) => `test/contract/requests/${name}.spec.ts`),
];
const projects = ['--project', 'unit', '--project', 'contract'];

const results = ranges.map((range) => {
  const folder = join(root, '.cache', 'nest-versions', encodeURIComponent(range));
  if (!install(range, folder)) return { isPassed: false, text: `Nest ${range}: the installation failed` };
  const versions = packages.slice(1, 3).map((name) => `${name} ${readVersion(folder, name)}`);
  const vitest = [join(root, 'node_modules', 'vitest', 'vitest.mjs'), 'run', ...projects, '--maxWorkers=1'];
  // The report file of .ci/run counts the main test run, which this one would overwrite.
  const isPassed = run(process.execPath, [...vitest, ...tests], root, { TEST_NEST: folder, TEST_REPORT_FILE: '' });
  return { isPassed, text: `Nest ${range} (${versions.join(', ')}): ${isPassed ? 'passed' : 'FAILED'}` };
});
for (const { text } of results) console.log(text);
process.exitCode = results.every(({ isPassed }) => isPassed) ? 0 : 1;

function install(range, folder) {
  // Without an earlier installation, a range resolves to its newest release.
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const dependencies = Object.fromEntries(packages.map((name) => [name, range]));
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, dependencies }));
  // Peers such as rxjs are left out, so that Nest finds the project's own copies.
  const flags = ['--legacy-peer-deps', '--ignore-scripts', '--no-audit', '--no-fund', '--no-package-lock'];
  return run('npm', ['install', '--prefix', folder, '--loglevel=error', ...flags], folder);
}

function readVersion(folder, name) {
  return JSON.parse(readFileSync(join(folder, 'node_modules', name, 'package.json'), 'utf8')).version;
}

function run(command, args, cwd, env = {}) {
  return spawnSync(command, args, { cwd, env: { ...process.env, ...env }, stdio: 'inherit' }).status === 0;
}
