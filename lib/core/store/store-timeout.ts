import { StoreTimeoutError } from '../errors/stores-and-tools.js';
import type { ProblemRegistry } from '../reports/problems.js';
import { afterRealTime, systemClock } from '../util/clock.js';
import type { Clock } from '../util/clock.js';

/** How long the library waits for a database connection, or for the response to one of its own statements. */
export const storeTimeoutMs = 10_000;

/** The same at the start, when a timeout fails the app, and a serverless database may have to wake up. */
export const startTimeoutMs = 30_000;

/** The same for periodic queries that slow down with the number of parked events or recorded ids. */
export const pollTimeoutMs = 20_000;

/** The same for queries that may read a whole table: the stats of an outbox, and the gaps among parked events. */
export const scanTimeoutMs = 60_000;

/**
 * Runs database work that must not hang.
 * @throws StoreTimeoutError (STAN_STORE_TIMEOUT) if `work` takes `timeoutMs` without finishing a step
 */
export async function withStoreTimeout<T>(
  work: (timeout: StoreTimeout) => Promise<T>,
  { clock = systemClock, timeoutMs = storeTimeoutMs }: { readonly clock?: Clock; readonly timeoutMs?: number } = {},
): Promise<T> {
  const controller = new AbortController();
  const { signal } = controller;
  const start = (): (() => void) =>
    afterRealTime(clock, timeoutMs, () => controller.abort(new StoreTimeoutError(timeoutMs)));
  let cancel = start();
  const restart = (): void => {
    signal.throwIfAborted();
    cancel();
    cancel = start();
  };
  const step = async <Result>(operation: Promise<Result>): Promise<Result> => {
    const result = await operation;
    restart();
    return result;
  };
  try {
    return await new Promise<T>((resolve, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason as Error));
      work({ signal, restart, step }).then(resolve, reject);
    });
  } finally {
    cancel();
  }
}

/** `prepare()` may run a migration, or wait for that of another instance. */
const prepareTimeoutMs = 600_000;

/**
 * Waits for a store's `prepare()` at the start. Meanwhile `problems()` names the store, and a warning does if it takes long.
 * @throws StoreTimeoutError (STAN_STORE_TIMEOUT) after ten minutes
 */
export async function waitForPrepare(
  preparing: Promise<void>,
  warn: (text: string) => void,
  { problems, clock = systemClock }: { readonly problems?: ProblemRegistry; readonly clock?: Clock } = {},
): Promise<void> {
  const text = "the start is waiting for the event store's database to respond, or to finish a migration";
  problems?.report(preparing, { kind: 'startup', cause: text });
  const cancelWarning = afterRealTime(clock, storeTimeoutMs, () => warn(text));
  try {
    await withStoreTimeout(() => preparing, { clock, timeoutMs: prepareTimeoutMs });
  } finally {
    cancelWarning();
    problems?.clear(preparing);
  }
}

export interface StoreTimeout {
  /** Aborted when the time is up, so that the store can close the connection. */
  readonly signal: AbortSignal;
  /** Starts the time limit again. Throws if it has expired, which ends work that nobody waits for. */
  readonly restart: () => void;
  /** Awaits an operation, then calls `restart()`. */
  readonly step: <T>(operation: Promise<T>) => Promise<T>;
}
