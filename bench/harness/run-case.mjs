import { Environment } from './environment.mjs';

/** The contestant that every row is about. */
export const own = 'nestjs-stan';

/** The same contestant, with the checkout of `--control`. */
const control = 'control';

export const defaultMinutes = 40;

export const defaultSeconds = 11;
const maxRounds = 25;

/**
 * Runs one case on servers and processes of its own. Never rejects: a contestant that fails is dropped, and the error is
 * part of the result. See ../README.md for the fields of a case.
 */
export async function runCase(benchCase, options) {
  const { name, title } = benchCase;
  const hasControl = options.control !== undefined && benchCase.control !== false;
  const isAtOnce = hasControl && options['at-once'];
  // The slower contestant finishes alone, which flatters its rate, so only CPU time is compared.
  const cpuMetrics = benchCase.rows.map(({ metric }) => metric).filter((metric) => metric.endsWith('CpuMicros'));
  const rows = isAtOnce ? [...new Set(['cpuMicros', ...cpuMetrics])].map((metric) => ({ metric })) : benchCase.rows;
  const timeoutSeconds =
    (benchCase.timeoutSeconds ?? 90) * Math.max(hasControl ? 2 : 1, options.minutes / defaultMinutes);
  const startedAt = performance.now();
  const contestants = new Set([own, ...rows.flatMap(({ baseline }) => baseline ?? [])]);
  if (hasControl) contestants.add(control);
  const samples = new Map([...contestants].map((contestant) => [contestant, []]));
  const errors = [];
  const env = new Environment(options);
  const skipped = benchCase.skip?.();
  let timer;
  try {
    if (options.secondsLeft <= 0) throw new Error('not started: the time of --minutes is up');
    const timeout = new Promise((_, reject) => {
      timer = setTimeout(() => reject(new Error(`timed out after ${timeoutSeconds} s`)), timeoutSeconds * 1_000);
    });
    const runAll = isAtOnce ? runAtOnce : runRounds;
    if (skipped === undefined) await Promise.race([runAll(benchCase, env, options, { samples, errors }), timeout]);
  } catch (error) {
    errors.push(error.message);
  }
  clearTimeout(timer);
  const result = {
    name,
    title,
    skipped,
    errors: [...errors],
    // A quick run measures mostly the JIT, so its floors and aims are not judged.
    rows: rows.map((row) => summarize(options.quick ? { metric: row.metric, baseline: row.baseline } : row, samples)),
    samples: Object.fromEntries(samples),
    profile: samples.get(own).at(-1)?.profile,
  };
  await env.close();
  return { ...result, seconds: (performance.now() - startedAt) / 1_000 };
}

/** Combines the results of separate runs into one per case, over the rounds of all runs that completed the case. */
export function poolResults(results) {
  return [...new Set(results.map(({ name }) => name))].map((name) => {
    const all = results.filter((result) => result.name === name);
    const runs = all.filter(({ errors, skipped }) => errors.length === 0 && skipped === undefined);
    if (runs.length < 2) return runs[0] ?? all[0];
    const last = runs.at(-1);
    // Ratios pair the rounds by position, so a control that some runs lack is left out.
    const contestants = Object.keys(last.samples).filter((key) => runs.every(({ samples }) => key in samples));
    const samples = new Map(contestants.map((key) => [key, runs.flatMap((run) => run.samples[key])]));
    return {
      ...last,
      runs: runs.length,
      machine: { ...last.machine, load: Math.max(...runs.map(({ machine }) => machine.load)) },
      rows: last.rows.map((row) => summarize({ ...row, control: undefined, change: undefined }, samples)),
    };
  });
}

async function runRounds(benchCase, env, options, { samples, errors }) {
  const { seconds = defaultSeconds, warmUp = true } = benchCase;
  // A run that is behind schedule gets fewer rounds before it loses cases.
  const share = Math.min(1, options.secondsLeft / options.secondsPlanned);
  const minRounds = share < 0.7 ? 1 : 3;
  const deadline = performance.now() + seconds * share * 1_000;
  const fixedRounds = options.rounds ?? (options.quick ? 1 : benchCase.rounds);
  const run = await benchCase.setup(env);
  options.onSetUp?.();
  let contestants = [...samples.keys()];

  for (let round = warmUp && !options.quick ? -1 : 0; round < (fixedRounds ?? maxRounds); round += 1) {
    const roundStartedAt = performance.now();
    for (const contestant of contestants) {
      if (env.isClosed) return;
      try {
        env.isControl = contestant === control;
        const sample = await run(env.isControl ? own : contestant);
        if (round >= 0) samples.get(contestant).push(sample);
      } catch (error) {
        errors.push(`${contestant}: ${error.message}`);
        contestants = contestants.filter((other) => other !== contestant);
      }
    }
    // Each contestant inherits the server's state from the previous one. A rotation alone would keep that neighbour.
    contestants = contestants.toReversed();
    if (round % 2 === 1) contestants = [...contestants.slice(1), ...contestants.slice(0, 1)];
    const nextRoundEndsAt = 2 * performance.now() - roundStartedAt;
    if (fixedRounds === undefined && round + 1 >= minRounds && nextRoundEndsAt > deadline) return;
  }
}

/** Runs this checkout and the control at the same time, each on its own servers, so that a slow period hits both alike. */
async function runAtOnce(benchCase, env, options, { samples }) {
  const controlEnv = Object.assign(new Environment(options), { isControl: true });
  env.defer(() => controlEnv.close());
  const runs = [await benchCase.setup(env), await benchCase.setup(controlEnv)];
  options.onSetUp?.();
  for (let round = benchCase.warmUp === false ? 0 : -1; round < (options.rounds ?? 3); round += 1) {
    const [ownSample, controlSample] = await Promise.all(runs.map((run) => run(own)));
    if (round < 0) continue;
    samples.get(own).push(ownSample);
    samples.get(control).push(controlSample);
  }
}

function summarize(row, samples) {
  const { metric, baseline } = row;
  return {
    ...row,
    ...compare(samples, metric, own, baseline),
    ...(samples.has(control) && {
      control: compare(samples, metric, control, baseline),
      change: compare(samples, metric, own, control),
    }),
  };
}

/** Ratios are taken within each round, because a slow period of the machine then affects both contestants. */
function compare(samples, metric, contestant, baseline) {
  const [values, baseValues] = [contestant, baseline].map(
    (name) => samples.get(name)?.map((sample) => sample[metric]) ?? [],
  );
  const ratios = values.map((value, round) => value / baseValues[round]).filter(Number.isFinite);
  const judged = baseline === undefined ? values : ratios;
  return {
    value: median(values),
    baseValue: median(baseValues),
    figure: median(judged),
    ...(judged.length > 1 && { min: Math.min(...judged), max: Math.max(...judged) }),
    rounds: judged.length,
  };
}

function median(values) {
  if (values.length === 0) return undefined;
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}
