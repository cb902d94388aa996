import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { format, resolveConfig } from 'prettier';

import { formatChart } from './chart.mjs';
import { formatHeadlines, headlineCases, minHeadlineRuns } from './headlines.mjs';
import { formatTables } from './report.mjs';

const root = join(import.meta.dirname, '..', '..');

/** The published results, one case per line. */
const file = join(root, 'bench', 'results.jsonl');

const chartFile = 'benchmarks.svg';
const generated = /(?<=<!-- results -->\n)[^]*(?=<!-- \/results -->)/;

/**
 * Replaces the published results of the cases that ran without an error, and regenerates the pages. All other cases keep
 * their results, as does a case of the README with too few runs.
 */
export async function publish(cases, results) {
  const latest = new Map(readPublished().map((result) => [result.name, result]));
  for (const result of results) {
    const { name, errors, skipped, runs = 1 } = result;
    if (errors.length > 0 || skipped !== undefined) continue;
    if (!headlineCases.has(name) || runs >= minHeadlineRuns) latest.set(name, result);
    else
      console.error(`${name} is not published: the README needs ${minHeadlineRuns} runs, got ${runs}; repeat --from`);
  }
  const published = cases
    .filter(({ name, onlyByName }) => !onlyByName && latest.has(name))
    .map(({ name, title }) => {
      const { machine, runs, rows } = latest.get(name);
      return { name, title, machine, runs, rows: rows.map(withoutBounds) };
    });
  writeFileSync(file, published.map((result) => `${JSON.stringify(result)}\n`).join(''));
  for (const [path, text] of await formatPages(published)) writeFileSync(path, text);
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
