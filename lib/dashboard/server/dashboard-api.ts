import pLimit from 'p-limit';
import { StanAdmin } from '../../admin/index.js';
import type { DeadLetterCause, Overview, StanAdminOptions } from '../../admin/index.js';
import { hiddenError } from '../../admin/shared/event-mask.js';
import { Redactor } from '../../admin/shared/redactor.js';
import { isObject } from '../../core/options/rules.js';
import { isDoneWithin, systemClock } from '../../core/util/clock.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';
import type { ActionResponse, DashboardInfo } from './api-types.js';
import { HttpError } from './http-error.js';
import { invalidParameter, readParameters } from './parameters.js';
import type { Input } from './parameters.js';
import { actions, reads } from './routes.js';
import type { ActionRoute, ReadRoute } from './routes.js';
import { SharedResults } from './shared-results.js';

export interface DashboardApiOptions {
  readonly admin: StanAdminOptions;
  readonly redact: readonly string[];
  readonly payloads: boolean;
}

const snapshotMs = 5_000;
/** The admin renews them after half of this time. */
const instancesAndStoresMs = 30_000;
/** How often the throughput is read while nobody is looking, so that the chart has no gaps. */
const sampleMs = 30_000;
/** Below the time after which the page gives up. */
const maxReadMs = 25_000;
const maxCloseMs = 10_000;
const maxRunningSearches = 2;
const maxWaitingSearches = 8;
const limits = { timeMs: 5_000, actionEntries: 1_000, searchedEvents: 50_000, payloadBytes: 65_536 };

/** Runs the routes on one `StanAdmin`, so that the cost for the broker does not grow with the number of viewers. */
export class DashboardApi {
  readonly info: Pick<DashboardInfo, 'driver' | 'payloads' | 'stores'>;
  readonly redactor: Redactor;
  private readonly admin: StanAdmin;
  private readonly shared = new SharedResults(systemClock);
  private readonly searches = pLimit(maxRunningSearches);
  private readonly runningActions = new Set<Promise<unknown>>();
  private readonly sampling = new PeriodicTask({ clock: systemClock, intervalMs: sampleMs, run: () => this.sample() });
  private sampledAtMs = -Infinity;
  private hasActed = false;

  constructor({ admin, redact, payloads }: DashboardApiOptions) {
    this.redactor = new Redactor(redact);
    // The admin's own `redact` runs first, and cannot turn the dashboard's off.
    const own = admin.redact ?? { payload: (data) => data, headers: (headers) => headers };
    this.admin = new StanAdmin({
      ...admin,
      timeoutMs: admin.timeoutMs ?? limits.timeMs,
      limits: { ...limits, ...admin.limits },
      redact: {
        payload: (data) => own.payload(data),
        headers: (headers) => own.headers(headers),
        secretNames: redact,
        hidesPayloads: !payloads,
      },
    });
    this.info = { driver: this.admin.driver, payloads, stores: admin.stores?.length ?? 0 };
  }

  /** A replacer for `JSON.stringify()`, through which every response passes. */
  readonly redactResponse = (name: string, value: unknown): unknown =>
    this.redactor.redactErrors(name, this.info.payloads ? value : hideError(name, value));

  /** Keeps the history of the throughput from the first interval on, whether or not anybody opens the page. */
  startSampling(): void {
    this.sampling.start();
  }

  async read(route: ReadRoute, input: Input): Promise<object> {
    if (route === 'throughput') this.sampledAtMs = systemClock.nowMs();
    if (route === 'overview') {
      readParameters(input, {}, {});
      return this.shared.get(route, snapshotMs, () => limitTime(this.readOverview()));
    }
    if (!this.info.payloads && 'where' in input)
      throw invalidParameter('parameter "where": this dashboard does not show or search payloads');
    const key = JSON.stringify([route, input]);
    const read = async (): Promise<object> => limitTime<object>(reads[route](this.admin, input));
    const isSearch = route === 'events' || route === 'search' || (route === 'dead-letters' && 'q' in input);
    if (isSearch) return this.shared.get(key, 0, () => this.search(read));
    return this.shared.get(key, route === 'dead-letters/outcome' ? 0 : snapshotMs, read);
  }

  async act(route: ActionRoute, input: Input, user: string): Promise<ActionResponse> {
    const acting = actions[route](this.admin, input, user);
    this.runningActions.add(acting);
    try {
      const { done, remaining, warnings } = await acting;
      return { done, remaining, ...(warnings.length > 0 && { warnings }) };
    } finally {
      this.runningActions.delete(acting);
      // A failed action may have had an effect too.
      this.shared.clear();
      this.hasActed = true;
    }
  }

  /** Waits for running actions, since a replay that is cut off leaves sent entries open. */
  async close(): Promise<void> {
    this.sampling.stop();
    await isDoneWithin(maxCloseMs, Promise.allSettled(this.runningActions));
    await this.admin.close();
  }

  private async sample(): Promise<void> {
    if (systemClock.nowMs() - this.sampledAtMs >= sampleMs) await this.admin.throughput();
  }

  private readOverview(): Promise<Overview> {
    const reuseMs = this.hasActed ? 0 : instancesAndStoresMs;
    this.hasActed = false;
    return this.admin.overview({ reuseMs, commandFlags: this.info.driver === 'stan' ? [] : ['--driver jetstream'] });
  }

  private async search(read: () => Promise<object>): Promise<object> {
    if (this.searches.pendingCount >= maxWaitingSearches)
      throw new HttpError(503, 'STAN_UNAVAILABLE', 'too many searches are running; try again in a few seconds');
    return this.searches(read);
  }
}

/** Keeps the class of a dead letter's error. */
function hideError(name: string, value: unknown): unknown {
  if (name === 'stack') return undefined;
  if (name !== 'error' || value === '') return value;
  if (typeof value === 'string') return hiddenError;
  return isObject(value) ? { name: (value as DeadLetterCause).name, message: hiddenError } : value;
}

/** The admin limits each of its requests, but a read makes many. All viewers wait for a shared one. */
async function limitTime<Result>(read: Promise<Result>): Promise<Result> {
  if (await isDoneWithin(maxReadMs, read)) return read;
  throw new HttpError(
    503,
    'STAN_UNAVAILABLE',
    `the broker or a database did not respond within ${maxReadMs / 1_000} s`,
  );
}
