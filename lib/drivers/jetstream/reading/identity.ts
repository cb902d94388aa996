import type { ConsumerInfo, StreamInfo } from '../connection/jetstream-api.js';
import { consumerMetadata } from './service-consumer.js';

/** Whether two responses are about the same consumer, rather than a consumer and its replacement. */
export function isSameConsumer(earlier: ConsumerInfo | undefined, later: ConsumerInfo | undefined): boolean {
  if (earlier === undefined || later === undefined) return false;
  const { after } = consumerMetadata;
  // A peer's replacement names its predecessor, which does not depend on the clocks of a cluster.
  const predecessor = later.config.metadata?.[after];
  if (predecessor !== undefined && predecessor !== earlier.config.metadata?.[after]) return false;
  return existedAt(earlier, later);
}

/**
 * Whether a stream or consumer already existed at an earlier response. Comparing `created` is not enough: up to 2.12, a
 * restart can move it to the time of the previous restart or of a repeated create request. For the same reason, false
 * does not prove a replacement. Source: nats-server 2.10.29 server/filestore.go (UpdateConfig, ConsumerStore).
 */
export function existedAt<Info extends StreamInfo | ConsumerInfo>(earlier: Info, { created }: Info): boolean {
  return created === earlier.created || Date.parse(created) <= Date.parse(earlier.ts ?? '');
}
