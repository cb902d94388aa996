// Run by `npm pack` and `npm publish`: removes the "prepare" script from package.json during packing, and `--restore`
// puts it back. The script is only for installs from git, and npm warns because its file is not in the package.
import { cpSync, existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
const manifest = join(root, 'package.json');
const original = join(root, '.cache', 'package.json');
const prepareLine = /^ *"prepare": .*\n/m;

// Also before a pack: npm skips "postpack" if packing fails, so the last pack may have left the script out.
if (existsSync(original)) restore();
if (process.argv[2] !== '--restore') {
  // Keep the timestamp, or the sample app would see a change and rebuild.
  cpSync(manifest, original, { preserveTimestamps: true });
  writeManifest(readFileSync(manifest, 'utf8').replace(prepareLine, ''));
}

function restore() {
  const [saved, current] = [readFileSync(original, 'utf8'), readFileSync(manifest, 'utf8')];
  if (current === saved.replace(prepareLine, '')) return renameSync(original, manifest);
  // The manifest was edited or updated after a failed pack, so only the missing line comes from the copy.
  const [line = ''] = prepareLine.exec(saved) ?? [];
  if (!current.includes('"prepare":')) writeManifest(current.replace(/^(?= *"prepack":)/m, () => line));
  rmSync(original);
}

/** Replaces the file atomically, for concurrent readers. */
function writeManifest(text) {
  const temporary = join(root, '.cache', 'packed.json');
  writeFileSync(temporary, text);
  renameSync(temporary, manifest);
}
