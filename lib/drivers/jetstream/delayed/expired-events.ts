import { nsPerMs } from '../../../core/util/clock.js';
import type { ConsumerInfo, StreamInfo } from '../jetstream-api.js';

/** A stream that drops by size stays just below its limit. */
const nearLimit = 0.9;

/**
 * Whether the events that a consumer never got have expired through their own TTL, which is no loss. The server does not
 * record why it removed an event, so they count as expired if the stream allows TTLs and is not close to any of its limits.
 */
export function isGapFromTtl({ config, state, ts }: StreamInfo, consumer: ConsumerInfo): boolean {
  if (config.allow_msg_ttl !== true) return false;
  const {
    max_msgs: maxMessages,
    max_msgs_per_subject: maxPerSubject,
    max_bytes: maxBytes,
    max_age: maxAgeNs = 0,
  } = config;
  const nowMs = ts === undefined ? Date.now() : Date.parse(ts);
  const idleMs = nowMs - Date.parse(consumer.delivered.last_active ?? consumer.created);
  const oldestMs = state.messages === 0 ? 0 : nowMs - Date.parse(state.first_ts ?? '');
  const isNear = (used: number, limit = 0): boolean => limit > 0 && used >= limit * nearLimit;
  return !(
    isNear(state.messages, maxMessages) ||
    isNear(state.messages, maxPerSubject) ||
    isNear(state.bytes, maxBytes) ||
    isNear(Math.max(idleMs, oldestMs), maxAgeNs / nsPerMs)
  );
}
