import { attemptLimitMs } from '../../core/cron/cron-publisher.js';
import type { Driver } from '../../core/driver/driver.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { assertBackoffWithin } from '../../core/options/backoff.js';
import type { SubscribableHandler } from '../handlers/handlers.js';

/**
 * Rejects a stream whose limits would silently break a handler's `backoffMs` or schedule.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export async function checkStream(
  driver: Driver,
  { name, subject, options, cron }: SubscribableHandler,
): Promise<void> {
  const { backoffMs } = options;
  if (driver.readLimits === undefined || (backoffMs === undefined && cron === undefined)) return;
  const { stream, retention, maxAgeMs, duplicateWindowMs } = await driver.readLimits(subject);
  const maxAge = { name: `max_age of the stream "${stream}"`, ms: maxAgeMs, effect: 'a waiting event is deleted' };
  if (backoffMs !== undefined) assertBackoffWithin(backoffMs, maxAge, name);
  if (cron === undefined) return;
  let problem: string | undefined;
  if (retention !== 'limits')
    problem = `with retention "limits", to keep the last run ("${stream}" has "${retention}")`;
  else if (duplicateWindowMs < attemptLimitMs)
    problem =
      `with a duplicate window of at least ${attemptLimitMs} ms, to drop the copies of other instances ` +
      `("${stream}" has ${duplicateWindowMs} ms)`;
  if (problem !== undefined)
    throw new InvalidOptionError('subject', `a subject in a stream ${problem}`, subject, { owner: name });
}
