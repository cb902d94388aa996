// npm runs this after every install. It builds the package only for an install from git, which has no dist/. In a
// checkout, each command builds what it needs.
import { execSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { isAbsolute, join, relative } from 'node:path';

const root = join(import.meta.dirname, '..');
// On Windows, the path to another drive is absolute.
const installedFrom = relative(root, process.env.INIT_CWD ?? root);
const isCheckout = !installedFrom.startsWith('..') && !isAbsolute(installedFrom);
const isBuilt = existsSync(join(root, 'dist', 'cjs', 'index.cjs'));
if (!isCheckout && !isBuilt) {
  // On Windows, npm is a batch file and needs a shell. Standard output belongs to npm, which may be printing JSON.
  execSync('npm run --silent build:package', {
    cwd: root,
    stdio: ['ignore', process.stderr, 'inherit'],
  });
}
