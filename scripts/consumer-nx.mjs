// The recipe of docs/start/nx.md, as test-consumers.mjs applies it to test/consumers/nest11-nx.
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parsePageDockerfile, replayDockerfile } from './replay-dockerfile.mjs';

const page = readFileSync(join(import.meta.dirname, '..', 'docs', 'start', 'nx.md'), 'utf8');

// The page has these two steps only until the first publish, but the test always installs a tarball.
const vendored = './vendor/nestjs-stan.tgz';
const assets = "assets: [{ input: 'vendor', glob: 'nestjs-stan.tgz', output: 'vendor' }]";

/** Adds the page's webpack configuration and the tarball. Returns the path to install. */
export function applyNxRecipe(workspace, tarball) {
  const [, file, config] = find(/```js\n\/\/ (\S+)\n([\s\S]*?)```/);
  if (page.includes('.tgz') && !(page.includes(`npm i ${vendored}`) && page.includes(assets)))
    throw new Error(`expected docs/start/nx.md to install ${vendored} and to set ${assets}`);
  writeFileSync(join(workspace, file), config.replace('assets: []', assets));
  cpSync(tarball, join(workspace, vendored));
  return vendored;
}

/**
 * Replays the page's Dockerfile.
 * @param {string} workspace
 * @param {string} folder - gets the stages
 */
export function buildNxImage(workspace, folder) {
  return replayDockerfile({ ...parsePageDockerfile(page), context: workspace, folder });
}

function find(pattern) {
  const match = pattern.exec(page);
  if (match === null) throw new Error(`docs/start/nx.md has nothing that matches ${pattern}`);
  return match;
}
