import { nsPerMs } from '../../../core/util/clock.js';
import { getServerTimeMs } from '../connection/jetstream-api.js';
import type { ConsumerInfo, StreamConfig, StreamInfo } from '../connection/jetstream-api.js';

/*
 * The server does not record why it removed an event. A limit is blamed only with evidence that it was reached: the
 * stream is full, or the event was old enough. Any other event was purged or deleted, or has expired through its own TTL.
 */

/** A stream that drops by size stays just below its limit. */
const nearLimit = 0.9;

/** The limits of a stream can have dropped only events that were stored up to this time. */
export function getDroppedBeforeMs(stream: StreamInfo): number {
  const { config, state } = stream;
  if (isFullWith(config, state.messages, state.bytes)) return Infinity;
  const { max_age: maxAgeNs = 0 } = config;
  return maxAgeNs > 0 ? getServerTimeMs(stream) - (maxAgeNs / nsPerMs) * nearLimit : -Infinity;
}

/** Estimates when the oldest event that a consumer has not sent was stored, although that event may be gone. */
export function estimateUnsentSinceMs({ config, state, created }: StreamInfo, consumer: ConsumerInfo): number {
  // A purge moves the consumer, so without TTLs only a deletion of the very first event looks like the age limit.
  if (config.allow_msg_ttl !== true) {
    // Up to nats-server 2.12, a restart can move `created` past stored events.
    const hasMoved = state.messages > 0 && Date.parse(state.first_ts ?? '') < Date.parse(created);
    return hasMoved ? 0 : Date.parse(created);
  }
  const lastActiveMs = Date.parse(consumer.delivered.last_active ?? consumer.created);
  return state.messages === 0 ? lastActiveMs : Math.min(lastActiveMs, Date.parse(state.first_ts ?? ''));
}

/** Whether a stream with this content drops old events to make room. */
export function isFullWith(config: StreamConfig, messages: number, bytes: number): boolean {
  const isNear = (used: number, limit = 0): boolean => limit > 0 && used >= limit * nearLimit;
  if (isNear(messages, config.max_msgs_per_subject)) return true;
  // With large events, a full stream has almost the size of one to spare.
  const isFull = isNear(messages, config.max_msgs) || isNear(bytes + bytes / Math.max(1, messages), config.max_bytes);
  return isFull && config.discard !== 'new';
}

export function hasLimits(config: StreamConfig): boolean {
  return [config.max_msgs, config.max_bytes, config.max_age, config.max_msgs_per_subject].some((max = 0) => max > 0);
}
