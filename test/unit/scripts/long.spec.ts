// @module-tag slow
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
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
  const functions = Object.entries(parts).map(([name, command]) => `part_${name}() { step ${name}.tests ${command}; }`);
  write('.ci/parts.sh', functions.join('\n'));
  write('.ci/install-tools', '');
  write('npm', '#!/bin/sh');
  const env = { ...process.env, PATH: `${cwd}:${process.env['PATH']}` };
  const run = (...args: string[]) => {
    const { status, stdout } = spawnSync('bash', ['.ci/long', ...args], { cwd, env, encoding: 'utf8' });
    const listParts = (step: string) => stdout.match(new RegExp(`(?<=^=== )\\w+(?=\\.${step})`, 'gm')) ?? [];
    return { status, stdout, ran: listParts('tests'), built: listParts('build'), total: stdout.split('\n').at(-2) };
  };
  return { run };
}

describe.skipIf(process.platform !== 'linux')('.ci/long (needs Linux)', () => {
  it('builds before each part, and continues after a part has failed', () => {
    const { run } = createRepository({ bad: '1 false', good: '1 true' });
    expect(run()).toMatchObject({ status: 1, ran: ['bad', 'good'], built: ['bad', 'good'] });
  });

  it('counts a timeout, and a crash after passed tests, as failures', () => {
    const { run } = createRepository({
      crash: String.raw`1 bash -c 'printf "passed a\nskipped b\n" >>"$TEST_REPORT_FILE"; exit 1'`,
      hang: '0.001 sleep 60',
    });
    expect(run()).toMatchObject({ status: 1, total: '5 passed, 2 failed, 1 skipped' });
  });

  it('fails a step if all of its tests were skipped, but not if some were', () => {
    const { run } = createRepository({
      all: String.raw`1 bash -c 'printf "skipped a\nskipped b\n" >>"$TEST_REPORT_FILE"'`,
      some: String.raw`1 bash -c 'printf "passed a\nskipped b\n" >>"$TEST_REPORT_FILE"'`,
    });
    expect(run('all')).toMatchObject({ status: 1, total: '3 passed, 1 failed, 2 skipped' });
    expect(run('some')).toMatchObject({ status: 0 });
  });

  it('ends with the time of each step and the ten slowest files of all steps', () => {
    const reportTimes = (seconds: string) => `1 bash -c 'printf "took %s s file\\n" ${seconds} >>"$TEST_REPORT_FILE"'`;
    const { run } = createRepository({ odd: reportTimes('1 3 5 7 9 11'), even: reportTimes('2 4 6 8 10 12') });
    const summary = run().stdout.split('=== summary')[1]!;
    expect(summary.match(/(?<=^--- ok +\d+ s +)\w+(?=\.tests)/gm)).toEqual(['even', 'odd']);
    expect(summary.match(/(?<=^took )\d+/gm)!.map(Number)).toEqual([12, 11, 10, 9, 8, 7, 6, 5, 4, 3]);
  });

  it('rejects an unknown part', () => {
    expect(createRepository({ good: '1 true' }).run('good', 'typo')).toMatchObject({ status: 2, ran: [] });
  });
});
