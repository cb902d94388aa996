import type { SubscriptionIdentity } from '../../../core/driver/driver.js';
import type { ConsumerIdentity, ResolvedJetStreamOptions } from '../jetstream-options.js';
import { FollowedStream } from './followed-stream.js';
import type { FollowedStreamHost } from './followed-stream.js';
import { consumerMetadata, toConsumerName } from './service-consumer.js';

/** See `Driver.findDurableProblem()`. It changes no consumer. Rejects with a `JetStreamApiError`. */
export async function findDurableProblem(
  identity: ConsumerIdentity,
  others: readonly SubscriptionIdentity[],
  { consumers, consumerName }: ResolvedJetStreamOptions,
  host: Omit<FollowedStreamHost, 'hasExternalConsumers' | 'onWarning'>,
): Promise<string | undefined> {
  const getName = (of: ConsumerIdentity): string => consumerName?.(of) ?? toConsumerName(of) ?? '';
  const name = getName(identity);
  for (const other of others) {
    if (other.durableName === undefined || getName({ ...other, clientId: identity.clientId }) !== name) continue;
    // A name is unique only within a stream.
    if ((await host.streams.ensure(other.subject)) === (await host.streams.ensure(identity.subject)))
      return `consumerName gives its consumer the name "${name}", which its subscription to "${other.subject}" also gets`;
  }
  // The consumer may still be on a stream that had the subject earlier.
  const followed = new FollowedStream({ ...identity, startAt: 'new', resumeAt: () => 'new' }, name, {
    ...host,
    hasExternalConsumers: true,
    onWarning: () => undefined,
  });
  const { consumer } = await followed.reconcile().finally(() => followed.clearProblem());
  if (consumer === undefined)
    return consumers === 'require' ? `consumers: 'require' does not create its consumer "${name}"` : undefined;

  const read = (key: string): string | undefined => {
    const value = consumer.config.metadata?.[key];
    return value === '' ? undefined : value;
  };
  const owner = {
    clientId: read(consumerMetadata.client) ?? identity.clientId,
    subject: identity.subject,
    queueGroup: read(consumerMetadata.group),
    durableName: read(consumerMetadata.durable),
  };
  const isOwn = owner.clientId === identity.clientId && owner.queueGroup === undefined;
  // An operator may have copied the metadata from another pod's consumer, so the names have to collide too.
  if (isOwn || getName(owner) !== name) return undefined;
  return `consumerName gives its consumer the name "${name}", which "${owner.queueGroup ?? owner.clientId}" already uses`;
}
