// @module-tag slow
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

/** Runs the script in a minimal repository at 1.0.0, with this script as `.ci/run`. */
function release(gate: string, args = ['1.1.0']) {
  const cwd = mkdtempSync(join(tmpdir(), 'release-'));
  cleanUpAfterTest(() => rmSync(cwd, { recursive: true }));
  const scripts = { build: 'exit 0' };
  const files = {
    'package.json': JSON.stringify({ name: 'example', version: '1.0.0', scripts }),
    'CHANGELOG.md': '# Changelog\n\n## Unreleased\n',
    'compose.yml': `image: ${['nestjs-stan-sample', '1.0.0'].join(':')}`,
    'scripts/release.mjs': readFileSync(new URL('../../../scripts/release.mjs', import.meta.url)),
    'scripts/api-check.mjs': '',
    '.ci/run': gate,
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
  const { status, stderr } = spawnSync(process.execPath, ['scripts/release.mjs', ...args], { cwd, encoding: 'utf8' });
  return {
    status,
    stderr,
    head: git('log', '-1', '--format=%s'),
    tags: git('tag'),
    changes: git('status', '--porcelain'),
  };
}

describe('the release script', () => {
  it('tags the release commit if the gate passes on it', () => {
    expect(release('git show HEAD:package.json | grep 1.1.0')).toMatchObject({
      status: 0,
      head: 'Release 1.1.0',
      tags: 'v1.1.0',
      changes: '',
    });
  });

  it("gives the changelog's unreleased section the version", () => {
    expect(release('git show HEAD:CHANGELOG.md | grep -F "## 1.1.0 ("')).toMatchObject({ status: 0 });
  });

  it('leaves no commit, tag or change if the gate fails', () => {
    expect(release('exit 1')).toMatchObject({ status: 1, head: 'Start', tags: '', changes: '' });
  });

  it('tags nothing if a file changes while the gate runs', () => {
    expect(release('echo more >>CHANGELOG.md')).toMatchObject({ status: 1, tags: '' });
  });

  it('rejects further arguments', () => {
    const stderr = expect.stringContaining('expected only a version');
    expect(release('', ['1.1.0', 'site'])).toMatchObject({ status: 1, head: 'Start', tags: '', stderr });
  });
});
