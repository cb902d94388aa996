import { execFile, execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { findLastRelease } from '../../scripts/release-grid/last-release.mjs';

const root = join(import.meta.dirname, '..', '..');
const run = promisify(execFile);

/** Builds the last release from the git history, once. It is below this checkout, whose dependencies it finds. */
export async function buildLastRelease(): Promise<string> {
  const { commit } = findLastRelease(root);
  const releases = join(root, '.cache', 'releases');
  const folder = join(releases, commit);
  if (existsSync(folder)) return folder;
  await mkdir(releases, { recursive: true });
  const draft = await mkdtemp(join(releases, 'draft-'));
  await run('git', ['archive', '--output', join(draft, 'source.tar'), commit], { cwd: root });
  await run('tar', ['xf', 'source.tar', '--exclude=test', '--exclude=*.spec.ts'], { cwd: draft });
  // Its types may not fit this checkout's dependencies.
  await run(process.execPath, [join(root, 'scripts/tsc.mjs'), '-p', 'tsconfig.build.json', '--noCheck'], {
    cwd: draft,
  });
  await run(process.execPath, ['scripts/build-page.mjs'], { cwd: draft });
  // Another worker may have been quicker.
  await rename(draft, folder).catch(() => rm(draft, { recursive: true }));
  return folder;
}

export function isShallowClone(): boolean {
  return (
    execFileSync('git', ['rev-parse', '--is-shallow-repository'], { cwd: root, encoding: 'utf8' }).trim() === 'true'
  );
}
