import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Releases that include commits after their "Release" commit. */
const finalCommits = { '1.0.5': '8851c078f7d1320b6d74b1058fe464a6a12c8a44' };

/** The release that package.json names. A clone may lack its tag, so the commit of release.mjs is also found by subject. */
export function findLastRelease(root) {
  const git = (...args) => execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim();
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  if (version in finalCommits) return { version, commit: finalCommits[version] };
  const hasTag = git('tag', '--list', `v${version}`) !== '';
  const commit = git('log', '-1', '--format=%H', hasTag ? `v${version}` : `--grep=^Release ${version}$`);
  if (commit !== '') return { version, commit };
  throw new Error(
    `found neither the tag v${version} nor a commit "Release ${version}": run "git fetch --unshallow", or pass --baseline`,
  );
}
