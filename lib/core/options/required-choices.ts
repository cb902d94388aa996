import { InvalidOptionError } from '../errors/options.js';
import { acksBeforeRun } from './ack-mode.js';
import type { ResolvedSubscriptionOptions, StanSubscriptionOptions } from './subscription.js';

/**
 * Rejects a handler that would miss the events of a deploy, unless its options say that this is intended.
 * @param given - the handler's options over the server's, without the built-in defaults
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertDurableChosen(given: StanSubscriptionOptions, owner: string): void {
  if (given.durableName !== undefined || given.queueGroup === false || given.startAt !== undefined) return;
  const conflict =
    'is not set, so the handler would never get the events that are published during a restart or a deploy; ' +
    "set the option service, as in new ServerStan({ service: 'orders', ... }), or pass the app.get(ServerStan) of " +
    "StanModule.forRoot() as the strategy. A new service starts at the oldest stored event, unless you set startAt: 'new'. " +
    'If the handler may miss the events of a deploy, use broadcast() or durableName: false';
  throw new InvalidOptionError('durableName', 'a name, or false', undefined, { owner, conflict });
}

/**
 * Rejects a handler without a durable that has only inherited `startAt: 'first'`.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertNoRepeatedHistory({ durableName, startAt }: ResolvedSubscriptionOptions, owner: string): void {
  if (durableName !== undefined || startAt !== 'first') return;
  const conflict =
    "must be set, since without a durable each start would repeat all stored events; set it to 'new', or to 'first' " +
    'if that is intended. To run the handler in every instance, use broadcast()';
  throw new InvalidOptionError('startAt', 'a start position', undefined, { owner, conflict });
}

/**
 * Rejects a lane that would lose its order with a second instance, unless its options say that this is intended.
 * `singleActive` is not implied, since it leaves one instance working, and some lanes only avoid conflicts.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function assertLaneOrderChosen(
  given: StanSubscriptionOptions,
  { lane, version, queueGroup, durableName, ackMode }: ResolvedSubscriptionOptions,
  isJetStream: boolean,
  owner: string,
): void {
  if (lane === undefined || queueGroup === undefined || version !== undefined || given.singleActive !== undefined)
    return;
  const mayBeSingleActive = isJetStream && durableName !== undefined && !acksBeforeRun(ackMode);
  const remedies = [
    ...(mayBeSingleActive
      ? ['set singleActive: true, so that one instance works at a time (JetStream 2.11 or later)']
      : []),
    ...(acksBeforeRun(ackMode) ? ["use the option version with ackMode 'afterHandler'"] : ['use the option version']),
  ];
  const conflict =
    'must be set next to lane, since a lane orders events only within one instance, and a rolling deploy runs two; ' +
    `to keep the order across instances, ${remedies.join(', or ')}. ` +
    'If the order within each instance is enough, set singleActive: false';
  const expected = mayBeSingleActive ? 'true or false' : 'false';
  throw new InvalidOptionError('singleActive', expected, undefined, { owner, conflict });
}
