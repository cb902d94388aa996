// Adds the URL of each package in the configured registry to the package-lock.json of the current folder. The committed
// file names no registry, so `npm ci` would first download and parse each package's list of versions. npm still checks
// the integrity hashes. The gate runs this in its temporary clone.
import { execSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';

const registry = execSync('npm config get registry', { encoding: 'utf8' }).trim().replace(/\/$/, '');
const lock = JSON.parse(readFileSync('package-lock.json', 'utf8'));
for (const [path, entry] of Object.entries(lock.packages)) {
  if (entry.integrity === undefined) continue;
  const name = entry.name ?? path.split('node_modules/').at(-1);
  entry.resolved ??= `${registry}/${name}/-/${name.split('/').at(-1)}-${entry.version}.tgz`;
}
writeFileSync('package-lock.json', `${JSON.stringify(lock, null, 2)}\n`);
