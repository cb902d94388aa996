import { errorText, isError } from '../errors/describe.js';
import { isObject } from '../options/rules.js';
import type { StanRateLimiter } from '../options/server-and-client.js';
import { describeProblem } from '../reports/problems.js';
import type { Problem, ProblemRegistry, ProblemScope } from '../reports/problems.js';
import { allowOutsideWrites } from '../store/transaction-context.js';
import { isDoneWithin, realTimeOf } from '../util/clock.js';
import type { Clock } from '../util/clock.js';
import type { Limit, LimitUser } from './limit.js';

/**
 * Hands out the points of one rate limiter to the handlers of a server, in turn. At most one request to the limiter is
 * open, so a backlog causes no burst of queries, and no handler starves another. A parked event may take a point in each
 * instance. A transaction that is repeated after a conflict takes none, nor does a rerun for a batch.
 */
export class Quota implements Limit {
  readonly burst = 1;
  readonly mayOutlastAckWait = true;
  /** The handlers that have an event waiting for a point, in the order in which they are served. */
  private readonly waiting = new Set<LimitUser>();
  /** The handler that may use the point just granted. */
  private holder: LimitUser | undefined;
  private isBusy = false;
  private cancelTimer: (() => void) | undefined;
  private readonly problemKey: object;

  constructor(private readonly setup: QuotaSetup) {
    this.problemKey = setup.problemKey ?? this;
  }

  /** Takes a point if one was just granted to the user. Otherwise requests one, and calls `onAvailable()` later. */
  tryTake(user: LimitUser): boolean {
    if (this.holder === user) {
      this.holder = undefined;
      return true;
    }
    this.waiting.add(user);
    this.requestNext();
    return false;
  }

  /** Withdraws a request, so that a pause or a shutdown does not wait for the limiter. */
  cancel(user: LimitUser): void {
    this.waiting.delete(user);
    if (this.waiting.size > 0) return;
    this.cancelTimer?.();
    this.cancelTimer = undefined;
    this.setup.problems.clear(this.problemKey);
  }

  private requestNext(): void {
    if (this.isBusy || this.cancelTimer !== undefined || this.waiting.size === 0) return;
    this.isBusy = true;
    void this.consume().then((waitMs) => {
      if (waitMs === undefined) this.grant();
      else if (this.waiting.size > 0) this.wait(waitMs);
      this.isBusy = false;
      this.requestNext();
    });
  }

  /** A point that is not used at once is dropped: saved points would exceed the rate later. */
  private grant(): void {
    const [user] = this.waiting;
    if (user === undefined) return;
    this.waiting.delete(user);
    this.holder = user;
    user.onAvailable();
    this.holder = undefined;
  }

  private wait(ms: number): void {
    this.cancelTimer = this.setup.clock.after(ms, () => {
      this.cancelTimer = undefined;
      this.requestNext();
    });
  }

  /** Resolves with `undefined` if a point was taken, else with the time to wait. Never rejects. */
  private async consume(): Promise<number | undefined> {
    const { name, limiter, clock, problems, log, jitter = defaultJitter } = this.setup;
    const request = requestPoint(limiter, name, jitter);
    try {
      if (!(await isDoneWithin(responseTimeoutMs, request, realTimeOf(clock))))
        throw new Error(`no response within ${responseTimeoutMs} ms`);
      const waitMs = await request;
      if (problems.clear(this.problemKey)) log.log(`the rate limiter "${name}" works again`);
      return waitMs;
    } catch (error) {
      if (this.waiting.size === 0) return retryMs;
      const isKnown = problems.get(this.problemKey) !== undefined;
      const cause = `events wait because the rate limiter "${name}" fails: ${errorText(error, 300)}`;
      const problem: Problem = { ...this.setup.owner, kind: 'rate-limiter', cause, remedy: 'check its store' };
      problems.report(this.problemKey, problem);
      if (!isKnown) log.warn(describeProblem(problem));
      return retryMs;
    }
  }
}

interface QuotaSetup {
  /** The key in `rateLimiters`, and in the limiter's store. */
  readonly name: string;
  readonly limiter: StanRateLimiter;
  /** The fraction by which a wait may be longer. 0 for a limiter that reserves a time for each instance. */
  readonly jitter?: number;
  readonly clock: Clock;
  readonly problems: ProblemRegistry;
  /** Quotas with the same key report one problem between them. */
  readonly problemKey?: object;
  /** The handler, if no other uses the limiter. */
  readonly owner?: Omit<ProblemScope, 'kind'> | undefined;
  readonly log: { log(text: string): void; warn(text: string): void };
}

const responseTimeoutMs = 5_000;
const retryMs = 1_000;
const minWaitMs = 5;

/** A long window is polled at this interval, since an operator may reset the quota. */
const maxWaitMs = 60_000;

/** Without jitter, the instance nearest to the limiter's store would get every point. */
const defaultJitter = 0.05;

/** Asks the limiter for a point. Rejects if it fails for another reason than its quota. */
async function requestPoint(limiter: StanRateLimiter, name: string, jitter: number): Promise<number | undefined> {
  try {
    await allowOutsideWrites(() => limiter.consume(name));
    return undefined;
  } catch (rejection) {
    const waits = listRefusals(rejection).map((refusal) => {
      const { msBeforeNext } = (refusal ?? {}) as { readonly msBeforeNext?: unknown };
      if (typeof msBeforeNext !== 'number' || Number.isNaN(msBeforeNext)) throw refusal;
      return msBeforeNext;
    });
    // rate-limiter-flexible reports -1 for a window that never ends.
    if (waits.includes(-1))
      throw new Error('its quota is used up and never resets; set its duration (at least 1 second on Redis)', {
        cause: rejection,
      });
    const ms = Math.min(Math.max(...waits, minWaitMs), maxWaitMs);
    return Math.ceil(ms * (1 + jitter * Math.random()));
  }
}

/** `RateLimiterUnion` rejects with the rejection of each limiter that has refused or failed, by key prefix. */
function listRefusals(rejection: unknown): unknown[] {
  if (!isObject(rejection) || isError(rejection) || 'msBeforeNext' in rejection) return [rejection];
  const parts = Object.values(rejection);
  return parts.length > 0 && parts.every(isObject) ? parts.flatMap(listRefusals) : [rejection];
}
