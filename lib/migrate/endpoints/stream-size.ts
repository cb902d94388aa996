import type { ChannelLimits } from '../../stan-monitoring/index.js';

/** JetStream counts more overhead per event than STAN. */
const overheadPerEvent = 128;

/** Estimates the size on JetStream of events with this size on STAN. */
export const bytesInStream = (bytes: number, events: number): number => bytes + events * overheadPerEvent;

/** The maximum size of a channel on JetStream; Infinity if it has no byte limit. */
export const estimateMaxBytes = (
  events: number,
  { max_msgs: maxEvents, max_bytes: maxBytes }: ChannelLimits,
): number => (maxBytes === 0 ? Infinity : bytesInStream(maxBytes, Math.max(events, maxEvents)));
