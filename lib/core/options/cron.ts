import { InvalidOptionError } from '../errors/options.js';
import { isPattern } from './subject-patterns.js';
import type { ResolvedSubscriptionOptions, StanSubscriptionOptions } from './subscription.js';

/**
 * These override the server's defaults for a `@StanCron` handler. From the first event, a renamed service would run
 * every past job again. Under the outage rule, a broken job would be retried forever. The others are meant for other
 * payloads, or need an id that an event emitted manually lacks.
 */
export const cronDefaults: StanSubscriptionOptions = {
  startAt: 'new',
  sparesOutages: false,
  lane: false,
  version: false,
  inbox: false,
  singleActive: false,
};

/**
 * Rejects a subscription that would not run a schedule once per service.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertSchedulable(subject: string, options: ResolvedSubscriptionOptions, owner: string): void {
  if (isPattern(subject))
    throw new InvalidOptionError('subject', 'a subject without wildcards, since @StanCron publishes to it', subject, {
      owner,
    });
  const missing = (['queueGroup', 'durableName'] as const).find((name) => options[name] === undefined);
  if (missing === undefined) return;
  const expected = 'a name, since @StanCron needs a durable queue group: use StanModule.forRoot() or durableQueue()';
  throw new InvalidOptionError(missing, expected, false, { owner });
}
