import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { format, resolveConfig } from 'prettier';

import { formatChart } from './chart.mjs';
import { formatHeadlines } from './headlines.mjs';
import { formatFactorTables } from './report.mjs';
import { isShown, selectShownRows } from './shown.mjs';

const root = join(import.meta.dirname, '..', '..');

/** The published results, one case per line. */
const file = join(root, 'bench', 'results.jsonl');

/** Separate runs differ by more than the rounds of one run. */
const minRuns = 3;

const chartFile = 'benchmarks.svg';
const generated = /(?<=<!-- results -->\n)[^]*(?=<!-- \/results -->)/;

/** Replaces the published results, and regenerates the pages. */
export async function publish(cases, results) {
  const published = selectPublishable(cases, results).map(({ name, title, machine, runs, rows }) => {
    return { name, title, machine, runs, rows: selectShownRows(name, rows).map(selectRatio) };
  });
  writeFileSync(file, published.map((result) => `${JSON.stringify(result)}\n`).join(''));
  for (const [path, text] of await formatPages(published)) writeFileSync(path, text);
}

/** The results of the shown cases. They are published all together, so that the pages have one machine and one method. */
export function selectPublishable(cases, results) {
  const completed = new Map(results.filter(({ runs }) => runs >= minRuns).map((result) => [result.name, result]));
  const names = cases.filter(isShown).map(({ name }) => name);
  const missing = names.filter((name) => !completed.has(name));
  if (missing.length === 0) return names.map((name) => completed.get(name));
  throw new Error(
    `Nothing is published: each shown case needs ${minRuns} runs, got fewer of ${missing.join(', ')}. ` +
      'Pool runs of --shown with --from.',
  );
}

export function readPublished() {
  const lines = readFileSync(file, 'utf8').trim().split('\n');
  return lines.map((line) => JSON.parse(line));
}

/** The path and the text of each file that shows these results. */
export async function formatPages(results) {
  const folder = join(root, 'docs', 'reference');
  const image = `![Bar chart of the headline factors from the tables below](${chartFile})`;
  return [
    await formatPage(join(root, 'README.md'), formatHeadlines(results)),
    await formatPage(join(folder, 'benchmarks.md'), `${image}\n\n${await formatFactorTables(results)}`),
    [join(folder, chartFile), formatChart(results)],
  ];
}

async function formatPage(filepath, section) {
  const text = readFileSync(filepath, 'utf8');
  if (!generated.test(text)) throw new Error(`${filepath} has no <!-- results --> section`);
  const formatted = await format(section, { ...(await resolveConfig(filepath)), filepath });
  return [filepath, text.replace(generated, () => `\n${formatted}\n`)];
}

/** Rates depend on the machine, and floors and aims are kept in the cases alone. */
function selectRatio({ metric, baseline, figure, min, max, rounds }) {
  return { metric, baseline, figure, min, max, rounds };
}
