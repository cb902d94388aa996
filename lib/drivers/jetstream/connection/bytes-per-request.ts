import type { NatsConnection } from './vendor-internals.js';

const minBytes = 1024 * 1024;
/** The server counts the subject of an event and the subject for its ack, too. */
const maxSubjectBytes = 8 * 1024;

/**
 * How many bytes one request for events asks for: as many as one event may have. The server ends a connection on which more
 * waits than its `max_pending`, and tells its clients only `max_payload`, which is never higher.
 */
export function bytesPerRequest(connection: NatsConnection | undefined): number {
  return Math.max(connection?.info?.max_payload ?? 0, minBytes) + maxSubjectBytes;
}
