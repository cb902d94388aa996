import { nsPerMs } from '../../../core/util/clock.js';
import { escapeName } from '../escape-name.js';
import type { ConsumerConfig, ConsumerInfo } from '../connection/jetstream-api.js';
import type { ConsumerIdentity } from '../jetstream-options.js';

export type ConsumerLimits = Pick<ConsumerConfig, 'ack_wait' | 'max_ack_pending'>;

/** The metadata keys that this package sets on its consumers. */
export const consumerMetadata = {
  client: 'nestjs-stan.client',
  durable: 'nestjs-stan.durable',
  group: 'nestjs-stan.group',
  /** The inbox of the reading process, outside of a queue group. */
  reader: 'nestjs-stan.reader',
  /** The client id of the only member that reads a queue group's consumer; see `withSoleReader()`. */
  soleReader: 'nestjs-stan.sole-reader',
  /** The ack wait that the service last asked for, in nanoseconds, in case the setting is changed externally. */
  ackWait: 'nestjs-stan.ack-wait',
  /** The creation time of the deleted consumer whose position this one continues. */
  after: 'nestjs-stan.after',
  /** The time of the last event that was handled in another stream, while the subject was temporarily moved there. */
  elsewhere: 'nestjs-stan.elsewhere',
  /** The owner of the lock, if the consumer is a lock; such a consumer has no readers. */
  lock: 'nestjs-stan.lock',
  /** Unique to each attempt to take a lock. */
  lockId: 'nestjs-stan.lock-id',
} as const;

/**
 * The stable name of a subscription's consumer; `undefined` without a durable name or queue group, where nothing is
 * resumed.
 */
export function toConsumerName({ clientId, subject, queueGroup, durableName }: ConsumerIdentity): string | undefined {
  if (queueGroup !== undefined) return escapeName(`${durableName ?? ''}|${queueGroup}|${subject}`);
  return durableName === undefined ? undefined : escapeName(`${clientId}|${durableName}|${subject}`);
}

/** The configuration of a service's consumer, without its start position. */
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

/**
 * The settings that decide which events are delivered, and how. If an operator changes them, events of other subjects
 * or without a payload arrive.
 */
export function getDeliverySettings(
  subject: string,
): Pick<ConsumerConfig, 'filter_subject' | 'filter_subjects' | 'headers_only' | 'backoff' | 'max_deliver'> {
  return {
    filter_subject: subject,
    filter_subjects: undefined,
    headers_only: undefined,
    backoff: undefined,
    // This package counts attempts itself; the server would drop the event silently.
    max_deliver: -1,
  };
}

export function getAckWaitMetadata({ ack_wait: ackWaitNs }: Pick<ConsumerLimits, 'ack_wait'>): Record<string, string> {
  return { [consumerMetadata.ackWait]: String(ackWaitNs) };
}

/**
 * Records the only reader of a queue group's consumer, or that there is none. Any other member erases the record before it
 * reads. The record counts only if the ack-wait entry ends in `.0`, since a release that did not know the record
 * rewrote that entry and left the record behind.
 */
export function withSoleReader(config: ConsumerConfig, clientId: string | undefined): ConsumerConfig {
  const { [consumerMetadata.soleReader]: before, ...metadata } = config.metadata ?? {};
  if (clientId === undefined)
    return before === undefined ? config : { ...config, metadata: { ...metadata, ...getAckWaitMetadata(config) } };
  const record = { [consumerMetadata.soleReader]: clientId, [consumerMetadata.ackWait]: `${config.ack_wait}.0` };
  return { ...config, metadata: { ...metadata, ...record } };
}

export function getSoleReader({ metadata = {} }: ConsumerConfig): string | undefined {
  return metadata[consumerMetadata.ackWait]?.endsWith('.0') === true
    ? metadata[consumerMetadata.soleReader]
    : undefined;
}

interface ServiceLimits {
  readonly queueGroup: string | undefined;
  readonly ackWaitMs: number;
  readonly maxInFlight: number;
}

export function getConsumerLimits({ queueGroup, ackWaitMs, maxInFlight }: ServiceLimits): ConsumerLimits {
  // In a queue group each member enforces its own limit through its pull requests.
  return { ack_wait: ackWaitMs * nsPerMs, max_ack_pending: queueGroup === undefined ? maxInFlight : -1 };
}

/** The service that owns a consumer. For another program's consumer, only the name is known. */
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
