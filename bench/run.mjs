import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';

import { describeMachine, formatProfile, formatTables, formatVerdicts, updatePage } from './harness/report.mjs';
import { defaultMinutes, defaultSeconds, runCase } from './harness/run-case.mjs';

const usage = `Usage: npm run bench -- [NAME...] [options]

Runs the cases whose name contains a NAME, such as "jetstream/" or "batch". Without one, runs the default set.

  --list        print the names of the cases
  --quick       a tenth of the events and one round: shows that the cases run, not how fast
  --rounds N    run exactly N rounds per case
  --minutes N   start no case after this time (default ${defaultMinutes}); more also extends the timeout of each case
  --profile     print where this package's process spends its CPU time
  --json FILE   write the results as JSON
  --write       replace the tables in docs/benchmarks.md`;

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
  const cases = selectCases(await loadCases(), names, options.list);
  if (options.list) return console.log(cases.map(describeCase).join('\n'));

  // The `exit` listeners stop the servers and workers.
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130));
  const machine = describeMachine();
  const startedAt = performance.now();
  const results = [];
  for (const benchCase of cases) {
    const elapsedSeconds = (performance.now() - startedAt) / 1_000;
    const secondsLeft = options.minutes * 60 - elapsedSeconds;
    const secondsPlanned = cases.slice(results.length).reduce((sum, { seconds = defaultSeconds }) => sum + seconds, 0);
    const result = await runCase(benchCase, { ...options, secondsLeft, secondsPlanned });
    results.push(result);
    console.error(`${benchCase.name}: ${result.seconds.toFixed(0)} s`);
    for (const line of [...result.errors, ...formatVerdicts([result])]) console.error(`  ${line}`);
    if (result.profile !== undefined) console.error(formatProfile(result.profile));
    if (options.json !== undefined) writeFileSync(options.json, JSON.stringify({ machine, results }, null, 2));
  }

  const tables = await formatTables(results, machine);
  console.log(`\n${tables}\n${formatVerdicts(results).join('\n')}`);
  console.log(`\n${((performance.now() - startedAt) / 1_000).toFixed(0)} s in total`);
  if (options.write) updatePage(tables);
  if (results.some(({ errors }) => errors.length > 0)) process.exitCode = 1;
}

function parseOptions() {
  const flags = ['list', 'quick', 'profile', 'write', 'help'].map((name) => [name, { type: 'boolean' }]);
  const texts = ['rounds', 'minutes', 'json'].map((name) => [name, { type: 'string' }]);
  const { values, positionals } = parseArgs({
    options: Object.fromEntries([...flags, ...texts]),
    allowPositionals: true,
  });
  const rounds = values.rounds === undefined ? undefined : Number(values.rounds);
  const minutes = Number(values.minutes ?? defaultMinutes);
  if (rounds !== undefined && !(Number.isInteger(rounds) && rounds > 0))
    throw new Error(`--rounds must be a positive integer, got "${values.rounds}"`);
  if (!(minutes > 0)) throw new Error(`--minutes must be a positive number, got "${values.minutes}"`);
  if (values.write && (values.quick || values.profile || positionals.length > 0))
    throw new Error('--write replaces all tables, so it needs a full run: leave out names, --quick and --profile');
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
