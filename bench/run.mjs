import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';

import { publish } from './harness/published.mjs';
import { describeMachine, formatControlTable, formatProfile, formatTables, formatVerdicts } from './harness/report.mjs';
import { defaultMinutes, defaultSeconds, poolResults, runCase } from './harness/run-case.mjs';
import { isShown } from './harness/shown.mjs';

const usage = `Usage: npm run bench -- [NAME...] [options]

Runs the cases whose name contains a NAME, such as "jetstream/" or "batch". Without one, runs the default set.

  --list        print the names of the cases
  --shown       run only the cases that the manual shows
  --except NAME leave out the cases whose name contains NAME
  --quick       a tenth of the events and one round: shows that the cases run, not how fast
  --rounds N    run exactly N rounds per case
  --minutes N   start no case after this time (default ${defaultMinutes}); more also extends the timeout of each case
  --control DIR also run this built checkout, such as the last release, in the same rounds
  --at-once     run the control at the same time as this checkout, and compare only their CPU time
  --profile     print where this package's process spends its CPU time, or for counts/ where it allocates
  --json FILE   write the results as JSON
  --from FILE   run nothing, and take the results from the file of an earlier --json; repeat it to pool runs
  --write       publish the results in docs/reference/benchmarks.md and the README; needs three pooled runs of --shown`;

try {
  await main();
} catch (error) {
  console.error(error.message);
  process.exitCode = 2;
}
// A case that timed out may have left a timer or a socket behind.
process.exit();

async function main() {
  const { names, ...options } = parseOptions();
  if (options.help) return console.log(usage);
  const allCases = await loadCases();
  const isIncluded = ({ name }) =>
    (options.except === undefined || !name.includes(options.except)) && (!options.shown || isShown({ name }));
  const cases = selectCases(allCases, names, options.list).filter(isIncluded);
  if (options.list) return console.log(cases.map(describeCase).join('\n'));

  // The `exit` listeners stop the servers and workers.
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130));
  const results = options.from === undefined ? await runCases(cases, options) : readResults(options.from);
  const tables = await formatTables(results);
  console.log(`\n${tables}\n${await formatControlTable(results)}${formatVerdicts(results).join('\n')}`);
  console.log(`\n${(performance.now() / 1_000).toFixed(0)} s in total`);
  if (options.write) await publish(allCases, results);
  if (results.some(({ errors }) => errors.length > 0)) process.exitCode = 1;
}

async function runCases(cases, options) {
  const machine = describeMachine();
  const endsAt = performance.now() + options.minutes * 60_000;
  const results = [];
  const run = async (benchCase, secondsPlanned, onSetUp) => {
    const secondsLeft = (endsAt - performance.now()) / 1_000;
    const result = await runCase(benchCase, { ...options, secondsLeft, secondsPlanned, onSetUp });
    results.push({ ...result, machine });
    const outcome = result.skipped === undefined ? `${result.seconds.toFixed(0)} s` : `skipped, ${result.skipped}`;
    console.error(`${benchCase.name}: ${outcome}`);
    for (const line of [...result.errors, ...formatVerdicts([result])]) console.error(`  ${line}`);
    if (result.profile !== undefined) console.error(formatProfile(result.profile));
    results.sort((a, b) => getRank(a) - getRank(b));
    if (options.json !== undefined) writeFileSync(options.json, JSON.stringify({ results }, null, 2));
  };
  const getRank = (result) => cases.findIndex(({ name }) => name === result.name);

  const background = [];
  for (const benchCase of cases.filter(({ inBackground }) => inBackground))
    // Continues once the case is set up, or has ended.
    await new Promise((resolve) => background.push(run(benchCase, 1, resolve).then(resolve)));
  const queue = cases.filter(({ inBackground }) => !inBackground);
  for (const [index, benchCase] of queue.entries()) {
    const secondsPlanned = queue.slice(index).reduce((sum, { seconds = defaultSeconds }) => sum + seconds, 0);
    await run(benchCase, secondsPlanned);
  }
  await Promise.all(background);
  return results;
}

function readResults(files) {
  return poolResults([...new Set(files)].flatMap((file) => JSON.parse(readFileSync(file, 'utf8')).results));
}

function parseOptions() {
  const flagNames = ['list', 'shown', 'quick', 'at-once', 'profile', 'write', 'help'];
  const flags = flagNames.map((name) => [name, { type: 'boolean' }]);
  const texts = ['except', 'rounds', 'minutes', 'control', 'json'].map((name) => [name, { type: 'string' }]);
  const { values, positionals } = parseArgs({
    options: { ...Object.fromEntries([...flags, ...texts]), from: { type: 'string', multiple: true } },
    allowPositionals: true,
  });
  const rounds = values.rounds === undefined ? undefined : Number(values.rounds);
  const minutes = Number(values.minutes ?? defaultMinutes);
  if (rounds !== undefined && !(Number.isInteger(rounds) && rounds > 0))
    throw new Error(`--rounds must be a positive integer, got "${values.rounds}"`);
  if (!(minutes > 0)) throw new Error(`--minutes must be a positive number, got "${values.minutes}"`);
  if (values.control !== undefined && !['dist', 'node_modules'].every((name) => existsSync(join(values.control, name))))
    throw new Error(`--control must be a built checkout, got "${values.control}": run npm ci and npm run build there`);
  if (values['at-once'] && values.control === undefined) throw new Error('--at-once needs --control');
  if (values.write && (values.quick || values.profile || values['at-once']))
    throw new Error('--write publishes the results, which --quick, --profile and --at-once distort: leave them out');
  return { ...values, rounds, minutes, names: positionals };
}

async function loadCases() {
  const folder = join(import.meta.dirname, 'cases');
  const cases = [];
  for (const file of readdirSync(folder).sort()) {
    try {
      cases.push(...(await import(pathToFileURL(join(folder, file)).href)).default);
    } catch (error) {
      console.error(`bench/cases/${file} cannot be loaded: ${error.message}`);
      process.exitCode = 1;
    }
  }
  return cases;
}

function selectCases(cases, names, isListing) {
  if (names.length === 0) return cases.filter(({ onlyByName }) => isListing || !onlyByName);
  const unknown = names.find((part) => !cases.some(({ name }) => name.includes(part)));
  if (unknown !== undefined) throw new Error(`no case has "${unknown}" in its name; --list prints the names`);
  return cases.filter(({ name }) => names.some((part) => name.includes(part)));
}

function describeCase({ name, title, onlyByName }) {
  return `${name.padEnd(38)} ${title}${onlyByName ? ' (runs only if named)' : ''}`;
}
