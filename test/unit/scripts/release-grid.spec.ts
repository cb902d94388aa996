import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

import { findRegressions, isIntended } from '../../../scripts/release-grid/compare.mjs';
import { findLastRelease } from '../../../scripts/release-grid/last-release.mjs';

const baseline = {
  unfinishedEvents: 0,
  repeatedRuns: 0,
  eventsOutOfOrder: 0,
  lateEvents: 10,
  finishedAfterMs: 32_000,
  failedHealthChecks: 0,
  idleBytes: 2_000,
  warnings: ['slow'],
};

it.each([
  { unfinishedEvents: 1 },
  { repeatedRuns: 1 },
  { eventsOutOfOrder: 1 },
  { lateEvents: 12 },
  { finishedAfterMs: 38_000 },
  { failedHealthChecks: 1 },
  { idleBytes: 3_000 },
  { warnings: ['slow', 'crash'] },
])('the release grid reports %o as worse, but not the reverse', (change) => {
  expect(findRegressions(baseline, { ...baseline, ...change })).toHaveLength(1);
  expect(findRegressions({ ...baseline, ...change }, baseline)).toEqual([]);
});

it('the release grid allows a reworded warning and small shifts of time and traffic', () => {
  const shifted = { ...baseline, finishedAfterMs: 33_000, idleBytes: 2_100, warnings: ['too slow'] };
  expect(findRegressions(baseline, shifted)).toEqual([]);
});

it('the release grid accepts an intended figure only for its baseline and cell, and up to its limit', () => {
  const breaks = { '1.2.3': { 'stan / backlog': { idleBytes: 15_000 } } };
  const regression = { what: 'idleBytes', to: 15_100 };
  expect(isIntended('1.2.3', 'stan / backlog', regression, breaks)).toBe(true);
  expect(isIntended('1.2.4', 'stan / backlog', regression, breaks)).toBe(false);
  expect(isIntended('1.2.3', 'jetstream / backlog', regression, breaks)).toBe(false);
  expect(isIntended('1.2.3', 'stan / backlog', { ...regression, to: 20_000 }, breaks)).toBe(false);
  expect(isIntended('1.2.3', 'stan / backlog', { what: 'repeatedRuns', to: 1 }, breaks)).toBe(false);
});

it('the release grid accepts an intended database object only with its listed definition', () => {
  const breaks = { '1.2.3': { objects: { 'column digest': 'text' } } };
  expect(isIntended('1.2.3', 'objects', { what: 'column digest', to: 'text' }, breaks)).toBe(true);
  expect(isIntended('1.2.3', 'objects', { what: 'column digest', to: 'bytea' }, breaks)).toBe(false);
});

it('the last release is found by its tag, or else by the subject of its commit', () => {
  const root = mkdtempSync(join(tmpdir(), 'last-release-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const config = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgSign=false', 'tag.gpgSign=false'];
  const git = (...args: string[]) =>
    execFileSync('git', [...config.flatMap((each) => ['-c', each]), ...args], { cwd: root, encoding: 'utf8' }).trim();
  const commit = (subject: string) => {
    git('commit', '--allow-empty', '--message', subject);
    return git('rev-parse', 'HEAD');
  };
  git('init', '--quiet');
  writeFileSync(join(root, 'package.json'), '{"version":"1.2.3"}');
  commit('Release 1.2.2');
  expect(() => findLastRelease(root)).toThrow('--baseline');

  const released = commit('Release 1.2.3');
  const later = commit('Release waiting events');
  expect(findLastRelease(root).commit).toBe(released);
  git('tag', 'v1.2.3');
  git('add', 'package.json');
  commit('Add the manifest');
  expect(findLastRelease(root).commit).toBe(later);

  writeFileSync(join(root, 'package.json'), '{"version":"2.0.0-rc.1"}');
  git('add', 'package.json');
  const candidate = commit('Release 2.0.0-rc.1');
  expect(findLastRelease(root), 'on a release commit').toEqual({ version: '1.2.3', commit: later });
  commit('Release 2.0.0-rc.10');
  expect(findLastRelease(root).commit).toBe(candidate);
});
