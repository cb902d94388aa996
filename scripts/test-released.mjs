// Tests the package as npm publishes it: the stored data of earlier releases (test/released), and the part of the contract
// suite below, which uses public names alone. `--tarball FILE` takes a package packed before (check-package.mjs leaves
// one in .cache/nestjs-stan.tgz); more arguments go to Vitest, and replace the list of test files.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';

const contract = [
  ...['acknowledging', 'client-in-nest', 'contracts', 'dead-letters', 'delivery', 'headers', 'nest', 'observe'],
  ...['options', 'redelivery', 'retrying', 'server-urls', 'user-code'],
];
const testFiles = ['test/released', ...contract.map((name) => `test/contract/${name}`)];

const root = join(import.meta.dirname, '..');
const { values, positionals } = parseArgs({ options: { tarball: { type: 'string' } }, allowPositionals: true });
const tarball = resolve(values.tarball ?? join(root, '.cache', 'nestjs-stan.tgz'));
if (values.tarball === undefined)
  execFileSync(process.execPath, [join(root, 'scripts', 'pack.mjs'), tarball], { stdio: 'inherit' });

const app = installPackage();
const projects = ['--project', 'released', '--project', 'contract'];
const { status } = spawnSync(
  'npx',
  ['--no-install', 'vitest', 'run', ...projects, ...(positionals.length > 0 ? positionals : testFiles)],
  {
    cwd: root,
    stdio: 'inherit',
    env: { ...process.env, TEST_PACKAGE: app },
  },
);
process.exitCode = status ?? 1;

/** An app below this project, so that the package finds the peers that are installed here. */
function installPackage() {
  const folder = join(root, '.cache', 'package');
  const installed = join(folder, 'node_modules', 'nestjs-stan');
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(installed, { recursive: true });
  execFileSync('tar', ['xzf', tarball, '-C', installed, '--strip-components', '1']);
  writeFileSync(join(folder, 'package.json'), '{ "name": "an-app", "private": true, "type": "module" }\n');
  return folder;
}
