import { nsPerMs } from '../clock.js';
import type { LastEvent } from '../driver/driver.js';
import { cronField, encodeHeaders, headersPrefix } from '../payload/headers.js';
import type { CronSchedule } from './cron-schedule.js';

/**
 * The payload of a `@StanCron` handler. Emit one yourself to run the job at once.
 * @publicApi
 */
export interface StanCronEvent {
  /** When the run was due, in ISO 8601 and UTC: `2027-01-05T01:00:00.000Z`. It is also the event's id. */
  readonly dueAt: string;
}

type Schedule = Pick<CronSchedule, 'expression' | 'timeZone'>;

/** The stored form of a due time. */
export function encodeCronEvent(
  subject: string,
  schedule: Schedule,
  dueAt: string,
): { readonly data: Buffer; readonly headerText: string } {
  const headers = new Map(Object.entries({ id: dueAt, [cronField]: toFieldValue(schedule) }));
  const payload: StanCronEvent = { dueAt };
  return { data: Buffer.from(JSON.stringify(payload)), headerText: encodeHeaders(subject, headers) };
}

/** An event's time is its due time if a schedule has published it, and otherwise the time when it was stored. */
export function parseCronEvent(
  { headerText, timestampNs }: LastEvent,
  schedule: Schedule,
): { readonly timeMs: number; readonly isOfOtherSchedule: boolean } {
  const fields = new URLSearchParams(
    headerText.startsWith(headersPrefix) ? headerText.slice(headersPrefix.length) : '',
  );
  const publisher = fields.get(cronField);
  const dueMs = Date.parse(fields.get('id') ?? '');
  if (publisher === null || Number.isNaN(dueMs))
    return { timeMs: Math.floor(timestampNs / nsPerMs), isOfOtherSchedule: false };
  return { timeMs: dueMs, isOfOtherSchedule: publisher !== toFieldValue(schedule) };
}

function toFieldValue({ expression, timeZone }: Schedule): string {
  return `${expression} ${timeZone}`;
}
