import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import { getMinAckFloor } from '../ack-floor.js';
import { holds } from '../jetstream-api.js';
import type { ConsumerInfo, JetStreamApi } from '../jetstream-api.js';
import { consumerMetadata } from './service-consumer.js';

/**
 * Finds another client's consumer that has acked events of the subject, and has the subscription's durable name or queue
 * group in its name. Rejects with a `JetStreamApiError`.
 */
export async function findPredecessor(
  api: JetStreamApi,
  stream: string,
  { subject, durableName, queueGroup }: DriverSubscriptionRequest,
): Promise<ConsumerInfo | undefined> {
  const ownNames = [durableName, queueGroup].flatMap((name) => name?.toLowerCase() ?? []);
  for (const name of await api.consumerNames(stream)) {
    // The separator of this package's default names, which saves a request for each handler of the service.
    if (name.includes('_7c_') || !ownNames.some((own) => name.toLowerCase().includes(own))) continue;
    const consumer = await api.consumerInfo(stream, name);
    const { metadata, filter_subject: filter = '>', filter_subjects: subjects = [filter] } = consumer.config;
    const isForeign = metadata?.[consumerMetadata.client] === undefined;
    if (isForeign && getMinAckFloor(consumer) > 0 && holds({ subjects }, subject)) return consumer;
  }
  return undefined;
}
