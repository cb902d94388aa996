// `node scripts/release.mjs 1.2.3` names the unreleased section of the changelog, sets the version
// of the package and of the sample's image, records its API and commits. It tags that commit if the gate passes on it.
// Pushing the tag runs the long parts, and then publishes the package: see contributing/releasing.md.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const [version, ...rest] = process.argv.slice(2);
if (!/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version ?? '') || rest.length > 0) fail('expected only a version, such as 1.2.3');
if (git('status', '--porcelain') !== '') fail('there are changes that are not committed');

if (git('tag', '--list', `v${version}`) !== '') fail(`the tag v${version} already exists`);
if (!readFileSync(join(root, 'CHANGELOG.md'), 'utf8').includes('\n## Unreleased\n'))
  fail('CHANGELOG.md has no "## Unreleased" section: nothing to release');

run('npm', 'run', 'build');

const date = new Date().toISOString().slice(0, 10);
edit('CHANGELOG.md', (text) => text.replace('\n## Unreleased\n', `\n## ${version} (${date})\n`));
for (const file of git('grep', '--files-with-matches', 'nestjs-stan-sample:[0-9]').split('\n'))
  edit(file, (text) => text.replaceAll(/(?<=nestjs-stan-sample:)\d+\.\d+\.\d+(-[\w.]+)?/g, version));
run('npm', 'version', version, '--no-git-tag-version');
run('node', join(root, 'scripts', 'api-check.mjs'), '--write');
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
