// Runs a grid of ordinary handler options and workloads on both brokers, in virtual time, on the last release and on this
// checkout. It compares runs, order, finishing time, warnings, health and idle traffic, and exits with 1 if any is worse.
// The cell 'postgres / objects' compares the database objects that both create.
//
//   --baseline FOLDER   a built checkout; by default the last release is built from the git history
//   --candidate FOLDER  a built checkout; by default this one, after `npm run build`
//   --only REGEXP       selects cells by name, such as '^stan / backlog'
//   --accept REGEXP     accepts the differences that match, besides the intended breaks in compare.mjs
//   --verbose           also prints what is better
import { execFileSync, fork } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';

import { listCells } from './release-grid/cells.mjs';
import { findRegressions, isIntended } from './release-grid/compare.mjs';
import { compareDatabaseObjects, databaseCell } from './release-grid/database-objects.mjs';
import { findLastRelease } from './release-grid/last-release.mjs';

const root = join(import.meta.dirname, '..');
const measureTimeoutMs = 30 * 60_000;

try {
  process.exitCode = await main();
} catch (error) {
  console.error(error.message);
  process.exitCode = 2;
}

async function main() {
  const { values } = parseArgs({
    options: {
      baseline: { type: 'string' },
      candidate: { type: 'string', default: root },
      only: { type: 'string', default: '' },
      accept: { type: 'string', multiple: true, default: [] },
      verbose: { type: 'boolean', default: false },
    },
  });
  const cells = listCells(values.only);
  if (new RegExp(values.only).test(databaseCell)) cells.push({ name: databaseCell });
  if (cells.length === 0)
    throw new Error(`no cell matches "${values.only}"; a name is like "${listCells('')[0].name}"`);
  const candidate = resolveBuilt(values.candidate);
  const baseline = resolveBuilt(values.baseline ?? buildLastRelease());
  const [before, after] = await Promise.all([baseline, candidate].map((each) => measure(each, candidate, values.only)));

  const { version } = JSON.parse(readFileSync(join(baseline, 'package.json'), 'utf8'));
  let worseCount = 0;
  let acceptedCount = 0;
  let betterCount = 0;
  for (const { name } of cells) {
    const isAccepted = ({ what }) => values.accept.some((pattern) => new RegExp(pattern).test(`${name}: ${what}`));
    const [regressions, better] =
      name === databaseCell
        ? [await compareDatabaseObjects(baseline, candidate), []]
        : [findRegressions(before[name], after[name]), findRegressions(after[name], before[name])];
    const worse = regressions.filter((regression) => !isAccepted(regression) && !isIntended(version, name, regression));
    for (const regression of regressions) {
      const { what, from, to } = regression;
      console.log(
        `${worse.includes(regression) ? 'WORSE ' : 'worse, but accepted:'} ${name}: ${what}: ${from} -> ${to}`,
      );
    }
    if (values.verbose)
      for (const { what, from, to } of better) console.log(`better ${name}: ${what}: ${to} -> ${from}`);
    if (worse.length > 0) worseCount += 1;
    else if (regressions.length > 0) acceptedCount += 1;
    else if (better.length > 0) betterCount += 1;
  }
  console.log(`${cells.length} cells: ${worseCount} worse, ${acceptedCount} worse but accepted, ${betterCount} better`);
  return worseCount === 0 ? 0 : 1;
}

function resolveBuilt(folder) {
  if (existsSync(join(folder, 'dist', 'lib', 'index.js'))) return resolve(folder);
  throw new Error(`${folder} has no dist/lib/index.js: run "npm ci" and "npm run build" there`);
}

function buildLastRelease() {
  const { version, commit } = findLastRelease(root);
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-release-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  const run = (command, ...args) => execFileSync(command, args, { cwd: folder, stdio: 'inherit' });
  console.log(`building ${version} (${commit.slice(0, 8)})`);
  run('git', 'clone', '--quiet', '--shared', '--no-checkout', root, '.');
  run('git', 'checkout', '--quiet', '--detach', commit);
  run('npm', 'ci', '--ignore-scripts', '--no-audit');
  run('npm', 'run', 'build');
  return folder;
}

/** Each checkout needs its own process, since the virtual time replaces globals. */
async function measure(checkout, brokerCheckout, only) {
  const script = join(import.meta.dirname, 'release-grid', 'measure.mjs');
  const child = fork(script, [checkout, brokerCheckout, only], { timeout: measureTimeoutMs });
  const results = {};
  child.on('message', (result) => Object.assign(results, result));
  const [code, signal] = await once(child, 'close');
  const missing = listCells(only).find(({ name }) => !(name in results));
  if (missing !== undefined) throw new Error(`${checkout} ended with ${signal ?? code} in "${missing.name}"`);
  return results;
}
