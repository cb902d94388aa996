import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { formatChart } from './chart.mjs';
import { formatTables, updatePage } from './report.mjs';

/** The published results, one case per line. */
const file = join(import.meta.dirname, '..', 'results.jsonl');

/**
 * Replaces the published results of the cases that ran without an error, and regenerates the page and its chart. All
 * other cases keep their results.
 */
export async function publish(cases, results) {
  const lines = readFileSync(file, 'utf8').trim().split('\n');
  const completed = results.filter(({ errors, skipped }) => errors.length === 0 && skipped === undefined);
  const latest = new Map(
    [...lines.map((line) => JSON.parse(line)), ...completed].map((result) => [result.name, result]),
  );
  const published = cases
    .filter(({ name, onlyByName }) => !onlyByName && latest.has(name))
    .map(({ name, title }) => ({
      name,
      title,
      machine: latest.get(name).machine,
      rows: latest.get(name).rows.map(withoutBounds),
    }));
  writeFileSync(file, published.map((result) => `${JSON.stringify(result)}\n`).join(''));
  updatePage(await formatTables(published), formatChart(published));
}

/** Floors and aims are kept in the cases alone. */
function withoutBounds({ metric, baseline, value, baseValue, figure, min, max, rounds }) {
  return { metric, baseline, value, baseValue, figure, min, max, rounds };
}
