import { cronField, dueTimeField, encodeHeaders, headersPrefix } from '../payload/headers.js';
import type { OutboxOccurrence, OutboxScheduleInfo } from '../store/outbox-schedules.js';

/**
 * The event of an outbox schedule for one due time.
 * @throws InvalidHeadersError (STAN_INVALID_HEADERS) if its headers are too long
 */
export function createOccurrence(schedule: Omit<OutboxScheduleInfo, 'dueAtMs'>, dueAtMs: number): OutboxOccurrence {
  const id = `${schedule.id}@${new Date(dueAtMs).toISOString()}`;
  const fields = new Map(new URLSearchParams(schedule.headerText.slice(headersPrefix.length)));
  fields.delete(cronField);
  fields.set('id', id).set(dueTimeField, String(dueAtMs));
  return { id, headerText: encodeHeaders(schedule.subject, fields), addedAtMs: dueAtMs };
}
