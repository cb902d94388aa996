import type { NatsConnection } from './vendor-internals.js';

const minBytes = 1024 * 1024;
/** The server also counts an event's subject and its ack subject. */
const maxSubjectBytes = 8 * 1024;

/**
 * The `max_bytes` of a pull request: just enough for the largest event. More could exceed `max_pending`, at which the
 * server drops the connection. Clients cannot read that limit, but it is at least `max_payload`.
 */
export function bytesPerRequest(connection: NatsConnection | undefined): number {
  return Math.max(connection?.info?.max_payload ?? 0, minBytes) + maxSubjectBytes;
}
