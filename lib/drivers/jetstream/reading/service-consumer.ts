import { nsPerMs } from '../../../core/clock.js';
import type { ConsumerConfig, ConsumerInfo } from '../jetstream-api.js';
import type { ConsumerIdentity } from '../jetstream-options.js';
import { escapeName } from '../escape-name.js';

/** How long the server waits for an ack, and how many it waits for. */
export type ConsumerLimits = Pick<ConsumerConfig, 'ack_wait' | 'max_ack_pending'>;

/** What this package notes in the metadata of its consumers. */
export const consumerMetadata = {
  client: 'nestjs-stan.client',
  durable: 'nestjs-stan.durable',
  group: 'nestjs-stan.group',
  /** The inbox of the process that reads, if only one does. */
  reader: 'nestjs-stan.reader',
  /** The ack wait that its service asked for last, in nanoseconds: somebody else may have changed it. */
  ackWait: 'nestjs-stan.ack-wait',
  /** When the consumer was made that this one goes on from: it had been deleted. */
  after: 'nestjs-stan.after',
  /** When the last event was stored that its readers have handled in other streams, to which its subject was moved for a while. */
  elsewhere: 'nestjs-stan.elsewhere',
  /** The owner of the lock, if the consumer is a lock; such a consumer has no readers. */
  lock: 'nestjs-stan.lock',
} as const;

/**
 * The name of the consumer that a subscription reads from, the same after every start; `undefined` if the subscription
 * has neither a durable nor a group, and so nothing to come back to.
 */
export function toConsumerName({ clientId, subject, queueGroup, durableName }: ConsumerIdentity): string | undefined {
  if (queueGroup !== undefined) return escapeName(`${durableName ?? ''}|${queueGroup}|${subject}`);
  return durableName === undefined ? undefined : escapeName(`${clientId}|${durableName}|${subject}`);
}

/** The configuration of a service's consumer, but for its start position. */
export function serviceConsumer(
  name: string,
  { clientId, subject, queueGroup, durableName }: ConsumerIdentity,
  limits: ConsumerLimits,
): Omit<ConsumerConfig, 'deliver_policy'> {
  return {
    durable_name: name,
    ack_policy: 'explicit',
    ...getDeliverySettings(subject),
    ...limits,
    metadata: {
      [consumerMetadata.client]: clientId,
      [consumerMetadata.durable]: durableName ?? '',
      [consumerMetadata.group]: queueGroup ?? '',
      ...getAckWaitMetadata(limits),
    },
  };
}

/** Which events a consumer sends, and how. If an operator has changed it, events come of other subjects, or without data. */
export function getDeliverySettings(
  subject: string,
): Pick<ConsumerConfig, 'filter_subject' | 'filter_subjects' | 'headers_only' | 'backoff' | 'max_deliver'> {
  return {
    filter_subject: subject,
    filter_subjects: undefined,
    headers_only: undefined,
    backoff: undefined,
    // How often an event is tried is this package's affair: the server would drop it without a word.
    max_deliver: -1,
  };
}

/** What is noted of the limits. */
export function getAckWaitMetadata({ ack_wait: ackWaitNs }: Pick<ConsumerLimits, 'ack_wait'>): Record<string, string> {
  return { [consumerMetadata.ackWait]: String(ackWaitNs) };
}

interface ServiceLimits {
  readonly queueGroup: string | undefined;
  readonly ackWaitMs: number;
  readonly maxInFlight: number;
}

export function getConsumerLimits({ queueGroup, ackWaitMs, maxInFlight }: ServiceLimits): ConsumerLimits {
  // Each member of a group has its own limit, which it keeps itself: by what it asks for.
  return { ack_wait: ackWaitMs * nsPerMs, max_ack_pending: queueGroup === undefined ? maxInFlight : -1 };
}

/** The service that owns the consumer. If another program has made it, only its name is known. */
export function getConsumerOwner({
  name,
  config: { metadata = {} },
}: Pick<ConsumerInfo, 'name' | 'config'>): Partial<ConsumerIdentity> {
  const clientId = metadata[consumerMetadata.client];
  const queueGroup = metadata[consumerMetadata.group] ?? '';
  const durableName = metadata[consumerMetadata.durable] ?? name;
  return {
    ...(queueGroup !== '' && { queueGroup }),
    ...(durableName !== '' && { durableName }),
    ...(clientId !== undefined && { clientId }),
  };
}
