import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The release that package.json names. A release commit is not compared with itself: there, it is the release before.
 * A clone may lack the tag, so the commit of release.mjs is also found by its subject.
 */
export function findLastRelease(root) {
  const git = (...args) => execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim();
  const findRelease = (manifest) => {
    const { version } = JSON.parse(manifest);
    const hasTag = git('tag', '--list', `v${version}`) !== '';
    const commit = git('log', '-1', '--format=%H', hasTag ? `v${version}` : `--grep=^Release ${version}$`);
    if (commit !== '') return { version, commit };
    throw new Error(
      `found neither the tag v${version} nor a commit "Release ${version}": run "git fetch --unshallow", or pass --baseline`,
    );
  };
  const named = findRelease(readFileSync(join(root, 'package.json'), 'utf8'));
  const isReleaseCommit = named.commit === git('rev-parse', 'HEAD') && git('status', '--porcelain', 'lib') === '';
  return isReleaseCommit ? findRelease(git('show', 'HEAD~:package.json')) : named;
}
