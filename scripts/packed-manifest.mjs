// Run by `npm pack` and `npm publish`: removes the "prepare" script from package.json during packing, and `--restore`
// puts it back. The script is only for installs from git, and npm warns because its file is not in the package.
import { cpSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const manifest = join(root, 'package.json');
const original = join(root, '.cache', 'package.json');

if (process.argv[2] === '--restore') {
  if (existsSync(original)) renameSync(original, manifest);
} else {
  // Keep the timestamp, or the sample app would see a change and rebuild.
  cpSync(manifest, original, { preserveTimestamps: true });
  // Replace the file atomically, for concurrent readers.
  const packed = join(root, '.cache', 'packed.json');
  writeFileSync(packed, readFileSync(manifest, 'utf8').replace(/^ *"prepare": .*\n/m, ''));
  renameSync(packed, manifest);
}
