import type { NatsConnection } from './vendor-internals.js';

const minBytes = 1024 * 1024;
/** The server also counts an event's subject and its ack subject. */
const maxSubjectBytes = 8 * 1024;

/**
 * The `max_bytes` of a pull request: the maximum size of one event. The server drops a connection whose backlog exceeds
 * `max_pending`, but announces only `max_payload`, which is never higher.
 */
export function bytesPerRequest(connection: NatsConnection | undefined): number {
  return Math.max(connection?.info?.max_payload ?? 0, minBytes) + maxSubjectBytes;
}
