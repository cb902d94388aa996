import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { format, resolveConfig } from 'prettier';

import { formatChart } from './chart.mjs';
import { formatHeadlines, isHeadlineCase, minHeadlineRuns } from './headlines.mjs';
import { formatTables } from './report.mjs';
import { isShown, selectShownRows } from './shown.mjs';

const root = join(import.meta.dirname, '..', '..');

/** The published results, one case per line. */
const file = join(root, 'bench', 'results.jsonl');

const chartFile = 'benchmarks.svg';
const generated = /(?<=<!-- results -->\n)[^]*(?=<!-- \/results -->)/;

/** Replaces the published results of the cases that ran, and regenerates the pages. Other cases keep their results. */
export async function publish(cases, results) {
  const all = [...readPublished(), ...selectPublishable(cases, results)];
  const latest = new Map(all.map((result) => [result.name, result]));
  const published = cases
    .filter((benchCase) => isShown(benchCase) && latest.has(benchCase.name))
    .map(({ name, title }) => {
      const { machine, runs, rows } = latest.get(name);
      return { name, title, machine, runs, rows: selectShownRows(name, rows).map(withoutBounds) };
    });
  writeFileSync(file, published.map((result) => `${JSON.stringify(result)}\n`).join(''));
  for (const [path, text] of await formatPages(published)) writeFileSync(path, text);
}

/** The results without an error. The headline cases are published all together or not at all. */
export function selectPublishable(cases, results) {
  const completed = results.filter(({ errors, skipped }) => errors.length === 0 && skipped === undefined);
  const missing = cases
    .filter(isHeadlineCase)
    .map(({ name }) => name)
    .filter((name) => !completed.some((result) => result.name === name && result.runs >= minHeadlineRuns));
  if (missing.length === 0 || !completed.some(isHeadlineCase)) return completed;
  console.error(
    `The headline cases are not published: each needs ${minHeadlineRuns} runs, got fewer of ${missing.join(', ')}. ` +
      'Pool runs of --headlines with --from.',
  );
  return completed.filter((result) => !isHeadlineCase(result));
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
    await formatPage(join(folder, 'benchmarks.md'), `${image}\n\n${await formatTables(results)}`),
    [join(folder, chartFile), formatChart(results)],
  ];
}

async function formatPage(filepath, section) {
  const text = readFileSync(filepath, 'utf8');
  if (!generated.test(text)) throw new Error(`${filepath} has no <!-- results --> section`);
  const formatted = await format(section, { ...(await resolveConfig(filepath)), filepath });
  return [filepath, text.replace(generated, () => `\n${formatted}\n`)];
}

/** Floors and aims are kept in the cases alone. */
function withoutBounds({ metric, baseline, value, baseValue, figure, min, max, rounds }) {
  return { metric, baseline, value, baseValue, figure, min, max, rounds };
}
