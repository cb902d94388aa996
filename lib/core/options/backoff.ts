import { InvalidOptionError } from '../errors/options.js';
import { optionName } from './read-options.js';
import type { OptionLocation } from './read-options.js';
import type { ResolvedSubscriptionOptions, StanSubscriptionOptions } from './subscription.js';

/**
 * Rejects the options that `backoffMs` replaces. Inherited values are ignored instead.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertNoDeliveryLimit(given: StanSubscriptionOptions, location: OptionLocation): void {
  for (const name of ['maxDeliveries', 'sparesOutages'] as const) {
    if (given[name] === undefined || given[name] === false) continue;
    const expected =
      'no value next to backoffMs, whose length limits the deliveries: remove it, or set backoffMs: false';
    throw new InvalidOptionError(optionName(location, name), expected, given[name], { owner: location.owner });
  }
}

/**
 * Rejects the options with which an event cannot wait on the server while others pass it.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertBackoffOptions(options: ResolvedSubscriptionOptions, owner: string | undefined): void {
  const name = options.backoffMs === undefined ? 'perKey' : 'backoffMs';
  const conflict = options[name] === undefined ? undefined : findConflict(options);
  if (conflict !== undefined) throw new InvalidOptionError(name, `false ${conflict}`, options[name], { owner });
}

function findConflict(options: ResolvedSubscriptionOptions): string | undefined {
  if (options.ackMode === 'onDelivery') return 'with ackMode "onDelivery", which acks an event before it can fail';
  if (options.queueGroup === undefined || options.durableName === undefined)
    return 'without a durable queue group, since a restart would forget waiting events: use durableQueue()';
  if (options.singleActive === true) return 'with singleActive, since a handover would end the delay: use version';
  if (options.lane !== undefined) return 'with lane, since a restart would lose the order of a key: use version';
  if (options.maxInFlight === 1)
    return 'with maxInFlight: 1, since a waiting event would block the subject: use version, or concurrency: 1';
  return undefined;
}

/**
 * Rejects a backoff that outlasts something that a waiting event depends on.
 * @param limit - names the limit and says what happens after it; `ms` is Infinity for none
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertBackoffWithin(
  backoffMs: readonly number[],
  limit: { readonly name: string; readonly ms: number; readonly effect: string },
  owner: string,
): void {
  const totalMs = backoffMs.reduce((sum, ms) => sum + ms, 0);
  if (totalMs < limit.ms) return;
  const expected = `a total below ${limit.name} (${limit.ms} ms), after which ${limit.effect}: raise that limit`;
  throw new InvalidOptionError('backoffMs', expected, totalMs, { owner });
}
