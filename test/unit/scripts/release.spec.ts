// @module-tag slow
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

/** Runs the script in a minimal repository at 1.0.0, with these scripts as `.ci/run` and `.ci/long`. */
function release(gate: string, long = '', args = ['1.1.0']) {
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
  const { status, stderr } = spawnSync(process.execPath, ['scripts/release.mjs', ...args], { cwd, encoding: 'utf8' });
  return {
    status,
    stderr,
    head: git('log', '-1', '--format=%s'),
    tags: git('tag'),
    changes: git('status', '--porcelain'),
    records: git('ls-files', '.ci/passed'),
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

  it('leaves no commit, tag or change if a long test fails', () => {
    expect(release('', 'exit 1')).toMatchObject({ status: 1, head: 'Start', tags: '', changes: '' });
  });

  const recordPart = 'mkdir .ci/passed && echo hash >.ci/passed/site';

  it.each([
    ['another part', '', `${recordPart}; exit 1`],
    ['the gate', 'exit 1', recordPart],
  ])('commits the record of a long part if %s fails', (_step, gate, long) => {
    expect(release(gate, long)).toMatchObject({ status: 1, records: '.ci/passed/site', tags: '', changes: '' });
  });

  it('removes the records of the long parts in the release commit', () => {
    expect(release('', recordPart)).toMatchObject({ status: 0, head: 'Release 1.1.0', records: '', changes: '' });
  });

  it('commits nothing if a file changes while the long parts run', () => {
    expect(release('', `${recordPart}; echo more >>compose.yml`)).toMatchObject({ status: 1, head: 'Start', tags: '' });
  });

  it('tags nothing if a file changes while the gate runs', () => {
    expect(release('echo more >>CHANGELOG.md')).toMatchObject({ status: 1, tags: '' });
  });
});

describe('the long parts of a release', () => {
  const long = `if [ "$1" = --list ]; then printf '%s\\n' grid package site; else echo "long: $*" >&2; fi`;

  it.each([
    ['1.0.1', '--resume --'],
    ['1.1.0 --accept site', '--resume -- --accept site'],
    ['1.0.1 package site', '--resume package site --'],
    ['1.0.1 grid --accept site', '--resume grid -- --accept site'],
  ])('for "%s", are run with "%s"', (line, expected) => {
    const args = line.split(' ');
    expect(release('', long, args)).toMatchObject({
      status: 0,
      stderr: expect.stringContaining(`long: ${expected}\n`),
      tags: `v${args[0]}`,
    });
  });

  it.each([
    ['a minor release has a list', '1.1.0 site', 'is not the next patch'],
    ['a major release has a list', '2.0.1 site', 'is not the next patch'],
    ['a prerelease has a list', '1.0.1-rc.1 site', 'is not the next patch'],
    ['a part is unknown', '1.0.1 site pakage', '"pakage" is not one of the parts'],
    ['the list lacks the grid that an option is for', '1.0.1 site --accept x', 'not in the list'],
  ])('do not start if %s', (_condition, line, message) => {
    const { stderr, ...result } = release('', long, line.split(' '));
    expect(result).toEqual({ status: 1, head: 'Start', tags: '', changes: '', records: '' });
    expect(stderr).toContain(message);
    expect(stderr).not.toContain('long: --resume');
  });
});
