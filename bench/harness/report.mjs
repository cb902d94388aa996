import { cpus, loadavg, totalmem } from 'node:os';

import { format } from 'prettier';

/** The unit of each figure that a case may return. Any other metric is its own unit. */
const units = {
  perSecond: 'events/s',
  cpuMicros: 'CPU µs/event',
  serverCpuMicros: 'server CPU µs/event',
  databaseCpuMicros: 'Postgres CPU µs/event',
  nodeCpuMicros: 'Node CPU µs/event',
  totalCpuMicros: 'total CPU µs/event',
  allocatedBytes: 'allocated bytes/event',
  statements: 'statements/event',
  walBytes: 'WAL bytes/event',
  roundTrips: 'round trips/event',
  databaseWrites: 'socket writes to Postgres/event',
  brokerWrites: 'socket writes to the broker/event',
  pullRequests: 'pull requests/event',
  timers: 'timers/event',
  promises: 'promises/event',
  p50Ms: 'ms, p50',
  p99Ms: 'ms, p99',
  maxMs: 'ms, longest',
  firstMs: 'ms, right behind the backlog',
  laterMs: 'ms, longest afterwards',
  redeliveriesPerSecond: 'redeliveries/s',
  busiestSecond: 'runs, busiest second',
  megabytes: 'MB',
};

/** What a factor in the manual compares. */
const measures = {
  perSecond: 'throughput',
  'published/s': 'throughput',
  cpuMicros: 'CPU time',
  totalCpuMicros: 'total CPU time',
  p50Ms: 'median latency',
  p99Ms: 'p99 latency',
};

/** A case is in the first table whose key starts its name. */
const headings = {
  'job-queues': 'Whole service, against job queues on Postgres',
  'jetstream/service': 'Whole service on JetStream',
  'stan/service': 'Whole service on NATS Streaming',
  orms: 'Whole service on each ORM',
  counts: 'Counts per event',
  stan: 'NATS Streaming',
  jetstream: 'JetStream',
  payloads: 'Contracts, enhancers and `version`',
  embedded: 'Embedded broker',
  tools: 'Command-line tools',
};

export function describeMachine() {
  const hardware = `${cpus()[0]?.model.trim()} (${cpus().length} cores, ${Math.round(totalmem() / 2 ** 30)} GiB)`;
  return { hardware, node: process.version, date: new Date().toISOString().slice(0, 10), load: loadavg()[0] };
}

/** The Markdown tables of a run, with each contestant's figures. */
export function formatTables(results) {
  const header = ['| case | unit | nestjs-stan | baseline | its result | factor (range) |', '|-|-|-:|-|-:|-:|'];
  return formatSections(results, header, formatRows);
}

/** The Markdown tables of the manual, which have only factors. */
export function formatFactorTables(results) {
  return formatSections(results, ['| case | measure | baseline | factor (range) |', '|-|-|-|-:|'], ({ title, rows }) =>
    rows.map((row, index) => {
      const { metric, baseline } = row;
      const cells = [index === 0 ? title : '', measures[metric], baseline, formatFigure(toFactor(metric, row))];
      return `| ${cells.join(' | ')} |`;
    }),
  );
}

function formatSections(results, header, formatResult) {
  const group = ({ name }) => Object.keys(headings).find((key) => name.startsWith(`${key}/`)) ?? name.split('/')[0];
  const sections = [...new Set([...Object.keys(headings), ...results.map(group)])].flatMap((key) => {
    const lines = results.filter((result) => group(result) === key).flatMap(formatResult);
    return lines.length === 0 ? [] : [`### ${headings[key] ?? key}`, [...header, ...lines].join('\n')];
  });
  return format([formatMachines(results), ...sections].join('\n\n'), { parser: 'markdown' });
}

/** The cases may come from several runs. A case that needs another version of Node names it in its title. */
function formatMachines(results) {
  const machines = results.map(({ machine }) => machine);
  const list = (field) => [...new Set(machines.map((machine) => machine[field]))].join(' and ');
  const load = Math.max(...machines.map((machine) => machine.load)).toFixed(1);
  return `Measured on ${list('hardware')}, Node ${list('node')}, ${list('date')}, load average up to ${load} at the start.`;
}

function formatRows({ title, rows, skipped, runs }) {
  if (skipped !== undefined) return `| ${title} (skipped: ${skipped}) | | | | | |`;
  const label = runs === undefined ? title : `${title} (${rows[0].rounds} rounds of ${runs} runs)`;
  return rows.map((row, index) => {
    const { metric, value, baseline, baseValue } = row;
    const comparison =
      baseline === undefined ? ['', '', ''] : [baseline, formatNumber(baseValue), formatFigure(toFactor(metric, row))];
    const cells = [index === 0 ? label : '', units[metric] ?? metric, formatNumber(value), ...comparison];
    return `| ${cells.join(' | ')} |`;
  });
}

/**
 * Converts a ratio with its range, or the bounds of one, to a factor: above 1, nestjs-stan is better. Cases and stored
 * results have plain ratios, so those of costs are inverted.
 */
function toFactor(metric, ratio) {
  if (metric === 'perSecond' || metric.endsWith('/s')) return ratio;
  const invert = (field) => (ratio[field] === undefined ? undefined : 1 / ratio[field]);
  return {
    figure: invert('figure'),
    min: invert('max'),
    max: invert('min'),
    atLeast: invert('atMost'),
    atMost: invert('atLeast'),
  };
}

/** A row without a baseline has figures in its own unit, which are printed as they are. */
function toPrinted({ metric, baseline }, figures) {
  return baseline === undefined ? figures : toFactor(metric, figures);
}

export function formatFigure({ figure, min, max }) {
  return formatNumber(figure) + (min === undefined ? '' : ` (${formatNumber(min)}–${formatNumber(max)})`);
}

/** The figures of this checkout beside those of `--control`, or nothing without one. The table is not published. */
export async function formatControlTable(results) {
  const rows = results.flatMap(({ name, rows }) => rows.map((row) => ({ name, ...row })));
  const lines = rows
    .filter(({ control }) => control !== undefined)
    .map((row) => {
      const figures = [toPrinted(row, row.control), toPrinted(row, row), toFactor(row.metric, row.change)].map(
        formatFigure,
      );
      return `| ${[row.name, units[row.metric] ?? row.metric, row.baseline ?? '', ...figures].join(' | ')} |`;
    });
  if (lines.length === 0) return '';
  const header = ['| case | unit | baseline | control | this checkout | factor over control |', '|-|-|-|-:|-:|-:|'];
  return `${await format(['### Against the control', '', ...header, ...lines].join('\n'), { parser: 'markdown' })}\n`;
}

/** One line per floor, and then one per aim. Only a missed floor means a regression. */
export function formatVerdicts(results) {
  const rows = results.flatMap(({ name, rows }) => rows.map((row) => ({ name, ...row })));
  const floors = rows.filter(formatBounds).map((row) => formatVerdict(row, 'floor', row, ['met', 'MISSED']));
  const aims = rows.filter(({ aim }) => aim).map((row) => formatVerdict(row, 'aim', row.aim, ['reached', 'open']));
  return [...floors, ...aims];
}

function formatVerdict(row, kind, bounds, [within, outside]) {
  const { name, metric, baseline, figure, rounds, control } = row;
  const { atLeast = -Infinity, atMost = Infinity } = bounds;
  const verdict = figure === undefined ? 'not run' : figure >= atLeast && figure <= atMost ? within : outside;
  const measured = `${formatNumber(toPrinted(row, row).figure)}${baseline === undefined ? '' : `× against ${baseline}`}`;
  const ofControl = control === undefined ? '' : `, control: ${formatNumber(toPrinted(row, control).figure)}`;
  const details = `${kind} ${formatBounds(toPrinted(row, bounds))}, rounds: ${rounds}${ofControl}`;
  return `${verdict.padEnd(7)} ${name}, ${units[metric] ?? metric}: ${measured} (${details})`;
}

function formatBounds({ atLeast, atMost }) {
  if (atLeast !== undefined) return `≥ ${formatNumber(atLeast)}`;
  return atMost === undefined ? '' : `≤ ${formatNumber(atMost)}`;
}

export function formatNumber(value) {
  if (value === undefined) return '–';
  const digits =
    Number.isInteger(value) || value >= 100 ? 0 : value >= 10 ? 1 : value >= 0.1 ? 2 : value >= 0.01 ? 3 : 4;
  return value.toLocaleString('en-US', { minimumFractionDigits: digits, maximumFractionDigits: digits });
}

/** What each package and function costs per event by itself. */
export function formatProfile({ metric, entries }) {
  const top = (getKey, count) => {
    const sums = new Map();
    for (const entry of entries) sums.set(getKey(entry), (sums.get(getKey(entry)) ?? 0) + entry.cost);
    const sorted = [...sums].sort(([, a], [, b]) => b - a).slice(0, count);
    return sorted.map(([key, cost]) => `  ${cost.toFixed(2).padStart(7)}  ${key}`);
  };
  const byFunction = top(
    ({ functionName, url, lineNumber }) => `${functionName} ${url.split('/').slice(-2).join('/')}:${lineNumber + 1}`,
    40,
  );
  return [`  ${units[metric]}, by package:`, ...top(findPackage, 14), '  by function:', ...byFunction].join('\n');
}

function findPackage({ functionName: name, url: file }) {
  // `(program)` and `(garbage collector)`.
  if (name.startsWith('(')) return name;
  const dependency = /.*\/node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(file)?.[1];
  const folder = /\/dist\/(lib\/[^/]+)/.exec(file)?.[1];
  return dependency ?? folder ?? (file.includes('/bench/') ? 'benchmark' : 'Node');
}
