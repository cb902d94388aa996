import type { Stan } from 'node-nats-streaming';

import { SubscribeFailedError } from '../../core/errors/connection.js';
import type { LagOf } from '../../core/channel-info.js';

/**
 * Removes a durable without subscribers. STAN removes a durable when its last member unsubscribes: so this subscribes with room
 * for one event, does not ack it, and unsubscribes. If a member of the group comes meanwhile, the durable stays.
 * @param native - the client of a session; for a durable without a queue group, under the client id that it belongs to
 * @throws SubscribeFailedError (STAN_SUBSCRIBE_FAILED): rejects with it if the server refuses or does not answer
 */
export function removeDurable(
  native: unknown,
  { subject, queueGroup, durableName = '' }: Omit<LagOf, 'clientId'> & { readonly subject: string },
): Promise<void> {
  const client = native as Stan;
  const options = client.subscriptionOptions().setDurableName(durableName).setManualAckMode(true).setMaxInFlight(1);
  const subscription =
    queueGroup === undefined ? client.subscribe(subject, options) : client.subscribe(subject, queueGroup, options);
  return new Promise((resolve, reject) => {
    const fail = (cause: Error): void =>
      reject(new SubscribeFailedError(subject, `durable "${durableName}": ${cause.message}`, { cause }));
    subscription.on('ready', () => subscription.unsubscribe());
    subscription.on('unsubscribed', resolve);
    subscription.on('error', fail);
    subscription.on('timeout', fail);
  });
}
