import * as fc from 'fast-check';

/** `MODEL_MINUTES=5` runs each model for five minutes. */
const minutes = Number(process.env['MODEL_MINUTES'] ?? 0);

/** A few runs by default, or as many as fit into `MODEL_MINUTES`. fast-check prints the seed of a failure. */
export function modelRuns(numRuns: number): fc.Parameters<unknown> {
  if (minutes === 0) return { numRuns };
  return { numRuns: Number.MAX_SAFE_INTEGER, plugins: [fc.interruptAfterTimeLimit(minutes * 60_000)] };
}

/** The time limit of a test that runs a model. */
export const modelTimeoutMs = minutes * 60_000 + 30_000;
