import { isError } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { assertBackoffWithin } from '../../core/options/backoff.js';
import { isEventStore } from '../../core/options/server-and-client.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import type { StanEventStore } from '../../core/store/event-store.js';
import { getRunRetentionMs } from '../../core/store/retention.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/**
 * The event store of a server; undefined if no handler needs one.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function resolveStore(
  options: Pick<ResolvedServerOptions, 'store'>,
  [needing]: readonly SubscribableHandler[],
): StanEventStore | undefined {
  if (needing === undefined) return undefined;
  const name = needing.options.version === undefined ? 'inbox' : 'version';
  const store = requireStore(options, `the option ${name} of ${needing.name}`);
  assertHandlerSetup(store);
  return store;
}

/** Fails if a handler's writes could miss its transaction unnoticed. A deep mock of the store returns no error, but another mock. */
export function assertHandlerSetup(store: StanEventStore): void {
  const error = store.getHandlerSetupError?.();
  if (isError(error)) throw error;
}

/** How the start treats a `@StanCron` that STAN cannot run. A remedy is appended to the error's message. */
export interface StanCronRules {
  readonly storeRemedy: string;
  readonly overlapRemedy: string;
  /** Accepts `noOverlap`, without its effect, in an app that has handlers with `inbox` or `version`. */
  readonly allowsOverlapBesideTransactions: boolean;
}

export const defaultStanCronRules: StanCronRules = {
  storeRemedy: '',
  overlapRemedy: ', or remove the option',
  allowsOverlapBesideTransactions: false,
};

/** STAN does not deduplicate, so the event store decides which instance publishes a due time. */
export function resolveCronStore(
  options: ResolvedServerOptions,
  handlers: readonly SubscribableHandler[],
  remedy: string,
): StanEventStore | undefined {
  const scheduled = handlers.find(({ cron }) => cron?.isOff === false);
  if (scheduled === undefined || options.connection.driver !== undefined) return undefined;
  return requireStore(options, `the @StanCron of ${scheduled.name} on NATS Streaming`, remedy);
}

/** @throws InvalidOptionError (STAN_INVALID_OPTION) for `noOverlap` on STAN, where the runs would overlap */
export function assertNoOverlapSupported(
  options: ResolvedServerOptions,
  handlers: readonly SubscribableHandler[],
  remedy: string,
): void {
  const exclusive = handlers.find(({ cron }) => cron?.isOff === false && cron.noOverlap);
  if (exclusive === undefined || options.connection.driver !== undefined) return;
  const conflict = `is not supported on NATS Streaming; use JetStream${remedy}`;
  throw new InvalidOptionError('noOverlap', 'false', true, { owner: exclusive.name, conflict });
}

/** With `inbox` or `version`, the event store counts the runs of an event. */
export function assertRunsAreKept({ name, options }: SubscribableHandler, store: StanEventStore | undefined): void {
  if (options.backoffMs === undefined || store?.recordRun === undefined) return;
  const limit = {
    name: 'retentionMs of the store (for runs, 30 days by default)',
    ms: getRunRetentionMs(store),
    effect: 'the backoff would start over',
  };
  assertBackoffWithin(options.backoffMs, limit, name);
}

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
export function requireStore(
  { store }: Pick<ResolvedServerOptions, 'store'>,
  neededBy: string,
  remedy = '',
): StanEventStore {
  const expected = `a StanEventStore, which ${neededBy} needs${remedy}`;
  const found: unknown = typeof store === 'function' ? store() : store;
  if (isEventStore(found)) return found;
  const conflict = store === undefined ? `is not set, but ${neededBy} needs a StanEventStore${remedy}` : undefined;
  throw new InvalidOptionError('store', expected, found, { owner: 'ServerStan', conflict });
}
