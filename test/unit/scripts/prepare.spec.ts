// @module-tag slow
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, realpathSync, rmSync, writeFileSync, existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

it.each([
  ['builds the package when an app installs it from git', '../app', true],
  ['builds nothing in a checkout', '.', false],
  ['builds nothing in a workspace of the checkout', 'sample-app', false],
])('the prepare script %s', (_title, installedFrom, isBuilt) => {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'with space-')));
  cleanUpAfterTest(() => rmSync(root, { recursive: true }));
  const script = join(root, 'scripts/prepare.mjs');
  cpSync(join(import.meta.dirname, '../../../scripts/prepare.mjs'), script);
  writeFileSync(join(root, 'package.json'), JSON.stringify({ scripts: { 'build:package': 'mkdir dist' } }));

  execFileSync(process.execPath, [script], { env: { ...process.env, INIT_CWD: join(root, installedFrom) } });

  expect(existsSync(join(root, 'dist'))).toBe(isBuilt);
});
