// Runs each `npm i` command of the manual in a fresh app, adds the package, and then runs `npm ci`. That refuses a
// lock file with conflicting peers, which `npm i` may write with only a warning. A last app gets all commands for the
// newest Nest, like one that follows several guides. Needs the npm registry.
//
// `--tarball FILE` takes a package packed before. `--only REGEXP` selects apps by their titles.
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, globSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { stacks } from './stacks.mjs';

const root = join(import.meta.dirname, '..');
const { values } = parseArgs({ options: { tarball: { type: 'string' }, only: { type: 'string', default: '' } } });
const env = { ...process.env, npm_config_legacy_peer_deps: 'false', npm_config_prefer_offline: 'true' };

using work = mkdtempDisposableSync(join(tmpdir(), 'nestjs-stan-installs-'));
const tarball = values.tarball ?? join(work.path, 'nestjs-stan.tgz');
if (values.tarball === undefined) execFileSync(process.execPath, [join(root, 'scripts', 'pack.mjs'), tarball]);

const commands = findCommands();
if (commands.length === 0) throw new Error('found no "npm i" command in the manual');
for (const command of commands) testApp(command, getNestVersion(command), [command]);
const { nest: newest } = stacks.newest;
const forNewest = commands.filter((command) => getNestVersion(command) === newest);
testApp(`all ${forNewest.length} commands for Nest ${newest}`, newest, forNewest);

/** Leaves out the install from git, which has placeholders; test-consumers.mjs runs that one. */
function findCommands() {
  const pages = globSync(['README.md', 'docs/**/*.md'], { cwd: root }).sort();
  const found = pages.flatMap(
    (page) => readFileSync(join(root, page), 'utf8').match(/(?<=^|`)npm (?:i|install) [^`#\n]+/gm) ?? [],
  );
  return [...new Set(found.map((command) => command.trim()))].filter((command) => !command.includes('<'));
}

/** A command that names a version of Nest is for an app on that version. */
function getNestVersion(command) {
  return /@nestjs\/\S+@([\d.]+)/.exec(command)?.[1] ?? stacks.newest.nest;
}

function testApp(title, nest, installs) {
  if (!new RegExp(values.only).test(title)) return;
  using app = mkdtempDisposableSync(join(work.path, 'app-'));
  const dependencies = {
    ...Object.fromEntries(['common', 'core', 'platform-express', 'testing'].map((name) => [`@nestjs/${name}`, nest])),
    'reflect-metadata': parseInt(nest, 10) < 10 ? '0.1' : '0.2',
    rxjs: '7',
  };
  writeFileSync(join(app.path, 'package.json'), JSON.stringify({ name: 'an-app', private: true, dependencies }));
  for (const path of ['nestjs-stan-0.tgz', 'vendor/nestjs-stan.tgz']) cpSync(tarball, join(app.path, path));
  for (const command of [...installs, 'npm i ./nestjs-stan-0.tgz', 'npm ci']) {
    const options = { cwd: app.path, env, encoding: 'utf8', timeout: 900_000 };
    const { status, stdout, stderr } = spawnSync('bash', ['-c', command], options);
    if (status === 0) continue;
    console.error(`✗ ${title}: "${command}" ended with ${status}\n${stdout}${stderr}`);
    process.exitCode = 1;
    return;
  }
  console.log(`✓ ${title}`);
}
