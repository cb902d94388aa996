import type { Stan } from 'node-nats-streaming';

import { SubscribeFailedError } from '../../core/errors/connection.js';
import type { LagOf } from '../../core/reports/channel-info.js';

/**
 * Removes a durable that has no subscribers. STAN removes a durable when its last member unsubscribes, so this
 * subscribes with `maxInFlight` 1, acks nothing, and unsubscribes. If a member of the group joins meanwhile, the
 * durable stays.
 * @param native - the client of a session; for a durable without a queue group, it must have the durable's client id
 * @throws SubscribeFailedError (STAN_SUBSCRIBE_FAILED): rejects with it if the server rejects the request or times out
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
