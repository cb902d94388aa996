import { StanError } from '../../core/errors/base.js';
import { readOptionGroup } from '../../core/options/read-options.js';
import { Expect, ExpectGiven, ExpectWholeNumber, isObject } from '../../core/options/rules.js';

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
export function parseLagRules(options: HealthLagOptions): LagRules {
  // `readOptionGroup` has checked that the required options are there.
  return readOptionGroup(HealthLagOptions, options, { owner: 'StanHealthIndicator', path: 'lag' }) as LagRules;
}

/**
 * Derives a health status from the lag of all subscriptions. Never rejects: an unknown lag is no reason to stop
 * traffic.
 */
export async function checkLag(
  { of: source, degradedAbove = Infinity, downAbove = Infinity }: LagRules,
  subscriptions: readonly HealthSubscription[],
): Promise<LagHealth & { readonly status: 'up' | 'degraded' | 'down' }> {
  try {
    const lags = await Promise.all(
      subscriptions.map(
        async (one) => [describeSubscription(one), (await source.of(one.subject, one))?.total] as const,
      ),
    );
    const known = lags.map(([, total]) => total ?? 0);
    const isKnown = lags.every(([, total]) => total !== undefined);
    const maxLag = Math.max(0, ...known);
    const status = maxLag > downAbove ? 'down' : maxLag > degradedAbove || !isKnown ? 'degraded' : 'up';
    return { status, lag: Object.fromEntries(lags.map(([name, total]) => [name, total ?? null])) };
  } catch (error) {
    const code = error instanceof StanError ? ` (${error.code})` : '';
    return { status: 'degraded', lagError: `the lag could not be read${code}` };
  }
}

/**
 * How far one subscription is behind.
 * @publicApi
 */
export interface HealthLag {
  readonly subject: string;
  readonly total: number;
  readonly lost: number;
}

/**
 * Reports the lag of subscriptions, as `StanLag` does.
 * @publicApi
 */
export interface HealthLagSource {
  of(subject: string, who: Omit<HealthSubscription, 'subject'>): Promise<HealthLag | undefined>;
}

/**
 * A subscription whose lag is checked.
 * @publicApi
 */
export interface HealthSubscription {
  readonly subject: string;
  readonly queueGroup?: string | undefined;
  readonly durableName?: string | undefined;
  readonly clientId?: string | undefined;
}

/**
 * How the lag of subscriptions affects health.
 * @publicApi
 */
export class HealthLagOptions {
  /** The source of the lag. Limits: a `StanLag`, or an object with a method `of`. */
  @ExpectGiven('a StanLag')
  @Expect('a StanLag', (value) => isObject(value) && typeof (value as { of?: unknown }).of === 'function')
  declare readonly of: HealthLagSource;
  /**
   * The subscriptions to check; by default those of the `ServerStan`s among the sources. Limits: an array of `{
   * subject, queueGroup?, durableName?, clientId? }`.
   */
  @Expect('an array of { subject, queueGroup, durableName }', isSubscriptions)
  readonly subscriptions?: readonly HealthSubscription[];
  /**
   * Health is `degraded` if any subscription is behind by more events than this. Unit: events, from 0.
   * @defaultValue undefined
   */
  @ExpectWholeNumber({ min: 0, max: Number.MAX_SAFE_INTEGER })
  readonly degradedAbove?: number;
  /**
   * Health is `down` if any subscription is behind by more events than this. Only for readiness probes, and only if
   * other instances can take the traffic. Unit: events, from 0.
   * @defaultValue undefined
   */
  @ExpectWholeNumber({ min: 0, max: Number.MAX_SAFE_INTEGER })
  readonly downAbove?: number;
}

export type LagRules = Pick<HealthLagOptions, 'of' | 'subscriptions' | 'degradedAbove' | 'downAbove'>;

/** A source that lists its own subscriptions, as `ServerStan` does. */
export interface SubscribedSource {
  load(): readonly HealthSubscription[];
  /** See `ServerStan.openGapCount()`. */
  openGapCount?(): number;
  /** See `ServerStan.problems()`. */
  problems?(): readonly string[];
}

/**
 * The fields of a health result other than the connection states.
 * @publicApi
 */
export interface LagHealth {
  /** Unhandled events by subscription; `null` for a subscription that does not exist on the server. */
  readonly lag?: Readonly<Record<string, number | null>>;
  /** Set if the lag could not be read. It has the code of the error, but not its text. */
  readonly lagError?: string;
  /** The kind of each problem, with its handler and subject. `ServerStan.problems()` has the cause and the fix. */
  readonly problems?: readonly string[];
}

function describeSubscription({ subject, queueGroup, durableName, clientId }: HealthSubscription): string {
  const who = queueGroup ?? durableName ?? clientId;
  return who === undefined ? subject : `${subject} (${who})`;
}

function isSubscriptions(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    value.every((one) => isObject(one) && typeof (one as { subject?: unknown }).subject === 'string')
  );
}
