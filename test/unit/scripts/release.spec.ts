// @module-tag slow
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

/** Releases 1.1.0 in a minimal repository with these scripts as `.ci/run` and `.ci/long`. */
function release(gate: string, long = '') {
  const cwd = mkdtempSync(join(tmpdir(), 'release-'));
  cleanUpAfterTest(() => rmSync(cwd, { recursive: true }));
  const scripts = { build: 'exit 0', format: 'grep 1.1.0 docs/reference/upgrading.md >>CHANGELOG.md' };
  const files = {
    'package.json': JSON.stringify({ name: 'example', version: '1.0.0', scripts }),
    'CHANGELOG.md': '# Changelog\n\n## Unreleased\n',
    'docs/reference/upgrading.md': '# Upgrading\n\n- (unreleased) A note\n',
    'compose.yml': `image: ${['nestjs-stan-sample', '1.0.0'].join(':')}`,
    'scripts/release.mjs': readFileSync(new URL('../../../scripts/release.mjs', import.meta.url)),
    'scripts/api-check.mjs': '',
    '.ci/run': gate,
    '.ci/long': long,
  };
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), content);
  }
  const git = (...args: string[]) => execFileSync('git', args, { cwd, encoding: 'utf8' }).trim();
  git('init', '--quiet');
  git('config', 'user.name', 'test');
  git('config', 'user.email', 'test@example.com');
  git('add', '.');
  git('commit', '--message', 'Start');
  const { status } = spawnSync(process.execPath, ['scripts/release.mjs', '1.1.0'], { cwd });
  return { status, head: git('log', '-1', '--format=%s'), tags: git('tag'), changes: git('status', '--porcelain') };
}

describe('the release script', () => {
  it('tags the release commit if the gate passes on it', () => {
    expect(release('git show HEAD:package.json | grep 1.1.0')).toEqual({
      status: 0,
      head: 'Release 1.1.0',
      tags: 'v1.1.0',
      changes: '',
    });
  });

  it('gives the unreleased upgrade notes the version', () => {
    expect(release('grep -F "(1.1.0) A note" docs/reference/upgrading.md')).toMatchObject({ status: 0 });
  });

  it('formats the edited files before it commits', () => {
    expect(release('git show HEAD:CHANGELOG.md | grep "A note"')).toMatchObject({ status: 0 });
  });

  it('leaves no commit, tag or change if the gate fails', () => {
    expect(release('exit 1')).toEqual({ status: 1, head: 'Start', tags: '', changes: '' });
  });

  it('leaves no commit, tag or change if a long test fails', () => {
    expect(release('', 'exit 1')).toEqual({ status: 1, head: 'Start', tags: '', changes: '' });
  });

  it('tags nothing if a file changes while the gate runs', () => {
    expect(release('echo more >>CHANGELOG.md')).toMatchObject({ status: 1, tags: '' });
  });
});
