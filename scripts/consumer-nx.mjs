// The recipe of docs/start/nx.md, as test-consumers.mjs applies it to test/consumers/nest11-nx.
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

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

/** Does the `COPY` of the Dockerfile's last stage, since no Docker is needed for that. Returns its `RUN` and `CMD`. */
export function copyNxBundle(workspace, image) {
  const [, source, install] = find(/^COPY --from=build \/repo\/(\S+) \.\nRUN (.+)$/m);
  mkdirSync(image);
  cpSync(join(workspace, source), image, { recursive: true });
  return { install: install.split(' '), command: JSON.parse(find(/^CMD (.+)$/m)[1]) };
}

function find(pattern) {
  const match = pattern.exec(page);
  if (match === null) throw new Error(`docs/start/nx.md has nothing that matches ${pattern}`);
  return match;
}
