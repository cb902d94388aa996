import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

const toSlashes = (path) => path.replaceAll('\\', '/');

/**
 * The licenses of the packages that a bundle has inlined. Throws if an inlined file would be left without one.
 * @param {string[]} moduleIds - the bundler's ids: absolute paths, or names of its virtual modules
 * @param {string} ownFolder - holds the modules of this package
 */
export function formatLicenses(moduleIds, ownFolder) {
  const files = moduleIds
    .map(toSlashes)
    .filter((id) => /^([a-z]:)?\//i.test(id) && !id.startsWith(`${toSlashes(ownFolder)}/`));
  return [...new Set(files.map(findPackage))]
    .map(readLicense)
    .sort()
    .join(`\n${'-'.repeat(80)}\n\n`);
}

function findPackage(file) {
  const [, folder] = /^(.*\/node_modules\/(?:@[^/]+\/)?[^/]+)\//.exec(file) ?? [];
  if (folder === undefined) throw new Error(`${file} is inlined, but has no license entry: it is not in node_modules`);
  return folder;
}

function readLicense(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const file = readdirSync(folder).find((path) => /^licen[cs]e/i.test(path));
  if (file === undefined)
    throw new Error(`${name} is inlined, but has no license entry: ${folder} has no license file`);
  return `${name} ${version} (${license})\n\n${readFileSync(join(folder, file), 'utf8').trim()}\n`;
}
