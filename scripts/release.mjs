// `node scripts/release.mjs 1.2.3` names the unreleased section of the changelog, sets the version
// of the package and of the sample's image, records its API and commits. It tags that commit if the gate passes on it.
// Before all that, it runs each part of .ci/long that has not yet passed on this code. A patch release may name the
// parts that its changes reach: `node scripts/release.mjs 1.2.4 package site`. Options after those go to the grid.
// Pushing the tag publishes the package: see contributing/releasing.md.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const records = '.ci/passed';
const [version, ...rest] = process.argv.slice(2);
if (!/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version ?? '')) fail('expected a version such as 1.2.3');
const firstOption = rest.findIndex((argument) => argument.startsWith('-'));
const parts = firstOption === -1 ? rest : rest.slice(0, firstOption);
const gridArguments = rest.slice(parts.length);
if (parts.length > 0) checkParts();
if (git('status', '--porcelain') !== '') fail('there are changes that are not committed');

if (git('tag', '--list', `v${version}`) !== '') fail(`the tag v${version} already exists`);
if (!readFileSync(join(root, 'CHANGELOG.md'), 'utf8').includes('\n## Unreleased\n'))
  fail('CHANGELOG.md has no "## Unreleased" section: nothing to release');

// Before any edit, so that a failure leaves the checkout clean, and package.json still names the last release.
const tested = git('rev-parse', 'HEAD');
const long = spawnSync('bash', [join('.ci', 'long'), '--resume', ...parts, '--', ...gridArguments], {
  cwd: root,
  stdio: 'inherit',
});
if (git('rev-parse', 'HEAD') !== tested || git('status', '--porcelain', '--', `:!${records}/`) !== '')
  fail('the checkout has changed while .ci/long ran: release again');
// A commit of their own keeps the records if another part or the gate fails.
if (git('status', '--porcelain') !== '') {
  run('git', 'add', '--all');
  run('git', 'commit', '--message', 'Record the long parts that have passed');
}
if (long.status !== 0) fail('a part of .ci/long has failed: fix the failure, and release again');
run('npm', 'run', 'build');

const date = new Date().toISOString().slice(0, 10);
edit('CHANGELOG.md', (text) => text.replace('\n## Unreleased\n', `\n## ${version} (${date})\n`));
for (const file of git('grep', '--files-with-matches', 'nestjs-stan-sample:[0-9]').split('\n'))
  edit(file, (text) => text.replaceAll(/(?<=nestjs-stan-sample:)\d+\.\d+\.\d+(-[\w.]+)?/g, version));
run('npm', 'version', version, '--no-git-tag-version');
run('node', join(root, 'scripts', 'api-check.mjs'), '--write');
// The new version changes the hash that they hold.
run('git', 'rm', '-r', '--quiet', '--ignore-unmatch', records);
run('git', 'commit', '-am', `Release ${version}`);
const commit = git('rev-parse', 'HEAD');

const gate = spawnSync('bash', [join('.ci', 'run')], { cwd: root, stdio: 'inherit' });
if (git('rev-parse', 'HEAD') !== commit || git('status', '--porcelain') !== '')
  fail('the checkout has changed while the gate ran: remove the release commit, and release again');
if (gate.status !== 0) {
  run('git', 'reset', '--keep', 'HEAD~');
  fail('the gate has failed, so the release commit was removed: fix the failure, and release again');
}
// `git push --follow-tags` pushes only annotated tags.
run('git', 'tag', '--annotate', '--message', `Release ${version}`, `v${version}`);
console.log(`v${version} is committed and tagged. To publish it: git push --follow-tags`);

function checkParts() {
  const last = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).version;
  const [, minor, patch] = /^(\d+\.\d+)\.(\d+)$/.exec(last) ?? [];
  if (version !== `${minor}.${Number(patch) + 1}`)
    fail(`${version} is not the next patch after ${last}, so it needs all parts of .ci/long: leave out the list`);
  const known = execFileSync('bash', [join('.ci', 'long'), '--list'], { cwd: root, encoding: 'utf8' })
    .trim()
    .split('\n');
  const unknown = parts.find((part) => !known.includes(part));
  if (unknown !== undefined) fail(`"${unknown}" is not one of the parts of .ci/long: ${known.join(' ')}`);
  if (gridArguments.length > 0 && !parts.includes('grid'))
    fail(`${gridArguments[0]} would go to the part "grid", which is not in the list`);
}

function edit(file, change) {
  const path = join(root, file);
  writeFileSync(path, change(readFileSync(path, 'utf8')));
}

function git(...args) {
  return execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim();
}

function run(command, ...args) {
  execFileSync(command, args, { cwd: root, stdio: 'inherit' });
}

function fail(message) {
  console.error(message);
  process.exit(1);
}
