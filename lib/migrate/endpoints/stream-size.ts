import type { ChannelLimits } from '../../monitoring/index.js';

/** JetStream counts what it keeps beside the payload, STAN too, but less. */
const overheadPerEvent = 128;

/** What events take on JetStream that have so many bytes on STAN. */
export const bytesInStream = (bytes: number, events: number): number => bytes + events * overheadPerEvent;

/** The most that a channel may take on JetStream; Infinity if it has no limit of bytes. */
export const estimateMaxBytes = (
  events: number,
  { max_msgs: maxEvents, max_bytes: maxBytes }: ChannelLimits,
): number => (maxBytes === 0 ? Infinity : bytesInStream(maxBytes, Math.max(events, maxEvents)));
