import { InvalidOptionError, knownOption } from '../core/errors/options.js';
import type { CronDeclaration } from '../core/options/cron.js';
import { parseSetting } from '../core/options/parse-settings.js';
import { assertObjectIfSet } from '../core/options/read-options.js';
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
 * @throws InvalidOptionError (STAN_INVALID_OPTION) at startup, for a schedule that cannot work or is ambiguous
 * @example
 * `@StanCron('sales.report', '0 2 * * *') async report(@Payload() { dueAt }: StanCronEvent) { await save(dueAt); }`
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
  const { timeZone, noOverlap: given = false, ...subscription } = { ...options };
  for (const [name, value] of Object.entries(subscription)) {
    const nearest = otherNames.get(name);
    if (nearest !== undefined) throw new InvalidOptionError(name, knownOption, value, { owner, nearest });
  }
  const noOverlap = parseSetting(given, (value) => typeof value === 'boolean');
  if (typeof noOverlap !== 'boolean') throw new InvalidOptionError('noOverlap', 'true or false', noOverlap, { owner });
  const declaration: CronDeclaration = { expression, timeZone, noOverlap, isOff: false };
  const withSchedule = { ...subscription, [cronKey]: declaration };
  return StanEventPattern(subject, withSchedule, transport);
}

/** The options of croner and `@nestjs/schedule` that have another name here. */
const otherNames = new Map([
  ['name', 'the subject, which is the first argument'],
  ['timezone', 'timeZone'],
  ['utcOffset', 'timeZone'],
  ['waitForCompletion', 'noOverlap'],
  ['disabled', 'schedules of StanModule.forRoot()'],
]);

/**
 * The options of a handler, and a time zone. Unless they are set here, `startAt` is `'new'`, and `sparesOutages`, `lane`,
 * `perKey`, `version`, `inbox` and `singleActive` are off, whatever the server's defaults.
 * @publicApi
 */
export interface StanCronOptions extends StanSubscriptionOptions {
  /**
   * The IANA time zone of the expression, such as `Europe/Berlin`.
   * @defaultValue 'UTC'
   */
  readonly timeZone?: string;
  /**
   * Skips a due time, with a warning, while the previous run has not ended in any instance. A run that waits for a retry
   * has not ended. Needs JetStream, and `ackMode: 'afterHandler'` or `'manual'`.
   * @defaultValue false
   */
  readonly noOverlap?: boolean;
}
