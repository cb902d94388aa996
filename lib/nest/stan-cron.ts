import { InvalidOptionError } from '../core/errors/options.js';
import { assertObjectIfSet } from '../core/options/rules.js';
import type { StanSubscriptionOptions } from '../core/options/subscription.js';
import { cronKey } from './metadata/handler-metadata.js';
import { STAN_TRANSPORT, StanEventPattern } from './stan-event-pattern.js';

/**
 * Runs a controller's method on a schedule, once per service however many instances run. Each due time is published to
 * `subject` as a `StanCronEvent`, and handled like any event: at least once, with retries and dead letters. If due times
 * pass while the service is down or paused, the latest one is published afterwards. On STAN it needs `store`.
 * @param subject - a subject for this job alone, without wildcards
 * @param expression - five cron fields, or six with seconds first
 * @param transport - as for `@StanEventPattern`
 * @throws InvalidOptionError (STAN_INVALID_OPTION) at startup, for a schedule that cannot work
 * @publicApi
 */
export function StanCron(
  subject: string,
  expression: string,
  options: StanCronOptions = {},
  transport: symbol = STAN_TRANSPORT,
): MethodDecorator {
  const owner = '@StanCron()';
  assertObjectIfSet(options, owner);
  const { timeZone, ...subscription } = { ...options };
  // The spelling of croner and of several other libraries.
  if ('timezone' in subscription)
    throw new InvalidOptionError('timezone', 'a known option', subscription.timezone, { owner, nearest: 'timeZone' });
  const withSchedule = { ...subscription, [cronKey]: { expression, timeZone } };
  return StanEventPattern(subject, withSchedule, transport);
}

/**
 * The options of a handler, and a time zone. Unless they are set here, `startAt` is `'new'`, and `sparesOutages`, `lane`,
 * `version`, `inbox` and `singleActive` are off, whatever the server's defaults.
 * @publicApi
 */
export interface StanCronOptions extends StanSubscriptionOptions {
  /**
   * The IANA time zone of the expression, such as `Europe/Berlin`.
   * @defaultValue 'UTC'
   */
  readonly timeZone?: string;
}
