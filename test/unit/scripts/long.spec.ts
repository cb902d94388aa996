// @module-tag slow
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

/** A repository with these parts, in which installing and building do nothing. */
function createRepository(parts: Record<string, string>) {
  const cwd = mkdtempSync(join(tmpdir(), 'long-'));
  cleanUpAfterTest(() => rmSync(cwd, { recursive: true }));
  const write = (path: string, text: string) => writeFileSync(join(cwd, path), text, { mode: 0o755 });
  cpSync(new URL('../../../.ci', import.meta.url), join(cwd, '.ci'), { recursive: true });
  rmSync(join(cwd, '.ci', 'passed'), { recursive: true, force: true });
  const functions = Object.entries(parts).map(([name, command]) => `part_${name}() { step ${name}.tests ${command}; }`);
  write('.ci/parts.sh', functions.join('\n'));
  write('.ci/install-tools', '');
  write('npm', '#!/bin/sh');
  write('.gitignore', '.cache\ndist');
  mkdirSync(join(cwd, 'test'));
  execFileSync('git', ['init', '--quiet'], { cwd });
  const env = { ...process.env, PATH: `${cwd}:${process.env['PATH']}` };
  const run = (...args: string[]) => {
    const { status, stdout } = spawnSync('bash', ['.ci/long', ...args], { cwd, env, encoding: 'utf8' });
    const listParts = (step: string) => stdout.match(new RegExp(`(?<=^=== )\\w+(?=\\.${step})`, 'gm')) ?? [];
    return { status, ran: listParts('tests'), built: listParts('build'), total: stdout.split('\n').at(-2) };
  };
  return { cwd, run, write };
}

describe.skipIf(process.platform !== 'linux')('.ci/long (needs Linux)', () => {
  it('with --resume, skips only the parts that have passed on the same code', () => {
    const { run, write } = createRepository({ bad: '1 false', good: '1 true' });
    expect(run()).toMatchObject({ status: 1, ran: ['bad', 'good'] });
    write('CHANGELOG.md', 'A line');
    write('test/index.spec.js', '');
    expect(run('--resume')).toMatchObject({ status: 1, ran: ['bad'] });
    write('index.js', '');
    expect(run('--resume', 'good')).toMatchObject({ status: 0, ran: ['good'] });
  });

  it('with --resume, skips a part whose record was committed in another clone', () => {
    const parts = { first: '1 true', second: '1 true' };
    const [source, target] = [createRepository(parts), createRepository(parts)];
    source.run('first');
    execFileSync('git', ['add', '--all'], { cwd: source.cwd });
    execFileSync('git', ['checkout-index', '--all', '--force', `--prefix=${target.cwd}/`], { cwd: source.cwd });
    expect(target.run('--resume')).toMatchObject({ status: 0, ran: ['second'] });
  });

  it('builds again only if the code or dist/ has changed', () => {
    const { run, write } = createRepository({ a: '1 true', b: "1 bash -c 'mkdir dist; touch dist/x'", c: '1 true' });
    expect(run().built).toEqual(['a', 'c']);
    write('index.js', '');
    expect(run('a').built).toEqual(['a']);
  });

  it('counts a timeout, and a crash after passed tests, as failures', () => {
    const { run } = createRepository({
      crash: String.raw`1 bash -c 'printf "passed a\nskipped b\n" >>"$TEST_REPORT_FILE"; exit 1'`,
      hang: '0.001 sleep 60',
    });
    expect(run()).toMatchObject({ status: 1, total: '4 passed, 2 failed, 1 skipped' });
  });

  it('fails a step if all of its tests were skipped, but not if some were', () => {
    const { run } = createRepository({
      all: String.raw`1 bash -c 'printf "skipped a\nskipped b\n" >>"$TEST_REPORT_FILE"'`,
      some: String.raw`1 bash -c 'printf "passed a\nskipped b\n" >>"$TEST_REPORT_FILE"'`,
    });
    expect(run('all')).toMatchObject({ status: 1, total: '3 passed, 1 failed, 2 skipped' });
    expect(run('some')).toMatchObject({ status: 0 });
  });

  it('rejects an unknown part', () => {
    expect(createRepository({ good: '1 true' }).run('good', 'typo')).toMatchObject({ status: 2, ran: [] });
  });
});
