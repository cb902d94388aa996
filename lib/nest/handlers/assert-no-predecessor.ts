import type { Driver } from '../../core/driver/driver.js';
import { describeValue } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { toSubscriptionIdentity } from './subscribable-handler.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/**
 * Rejects a new durable that would by default repeat the events which the service has handled with another client.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export async function assertNoPredecessor(handlers: readonly SubscribableHandler[], driver: Driver): Promise<void> {
  const replaying = handlers.filter(
    ({ options, hasOwnStartAt }) => options.durableName !== undefined && options.startAt === 'first' && !hasOwnStartAt,
  );
  const predecessors = await driver.findPredecessors?.(replaying.map(toSubscriptionIdentity));
  for (const [index, { name, subject }] of replaying.entries()) {
    const predecessor = predecessors?.[index];
    if (predecessor === undefined) continue;
    const { consumer, stream, ackFloor } = predecessor;
    const position = `{ sequence: ${ackFloor + 1} }`;
    const conflict =
      `must be set, since the handler would start at the first event of "${subject}", although the consumer ` +
      `${describeValue(consumer)} of the stream ${describeValue(stream)} has acked up to ${ackFloor}; if this service replaces ` +
      `that consumer, set startAt: ${position}. To handle all stored events, set startAt: { sequence: 1 }`;
    throw new InvalidOptionError('startAt', position, undefined, { owner: name, conflict });
  }
}
