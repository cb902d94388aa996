import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';

const script = join(import.meta.dirname, '../../../scripts/test-consumers.mjs');

it.each([
  ['is unknown', 'typo'],
  ['needs --all', 'newest-nest12-npm-git'],
])('test-consumers.mjs fails if the app of --only %s', (_case, name) => {
  const args = [script, '--tarball', 'unused.tgz', '--only', name];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  expect(status).toBe(1);
  expect(stderr).toContain(`there is no app "${name}"`);
});
