// npm runs this after every install. It builds the package only for an install from git, which has no dist/. In a
// checkout, each command builds what it needs.
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join, relative } from 'node:path';

const root = join(import.meta.dirname, '..');
const installedFrom = process.env.INIT_CWD ?? root;
const isCheckout = !relative(root, installedFrom).startsWith('..');
const isBuilt = existsSync(join(root, 'dist', 'cjs', 'index.cjs'));
if (!isCheckout && !isBuilt) {
  // Standard output belongs to npm, which may be printing JSON.
  execFileSync('npm', ['run', '--silent', 'build:package'], {
    cwd: root,
    stdio: ['ignore', process.stderr, 'inherit'],
  });
}
