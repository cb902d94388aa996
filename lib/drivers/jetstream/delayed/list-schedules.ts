import { unlessMissing } from '../connection/jetstream-api.js';
import type { JetStreamApi, StoredEvent, StreamInfo } from '../connection/jetstream-api.js';
import { toHeaderText } from '../nats-headers.js';
import { getDueTime } from './schedule.js';
import { schedulePrefix, toEventSubject, toScheduleSubject } from '../streams/delayed-subjects.js';
import { findScheduleStream } from './schedule-stream.js';

/** A delayed event as the schedule stream holds it. */
export interface ScheduledEvent {
  readonly sequence: number;
  readonly subject: string;
  readonly id: string;
  readonly dueAt: string;
  readonly headerText: string;
  readonly data: Buffer;
}

interface ScheduleFilter {
  readonly subject?: string | undefined;
  /** Needs `subject`. */
  readonly id?: string | undefined;
  readonly fromSequence?: number | undefined;
}

/** Yields delayed events in the order in which they were scheduled. It needs no consumer, but one request for each. */
export async function* listSchedules(
  api: JetStreamApi,
  { subject, id, fromSequence = 1 }: ScheduleFilter,
): AsyncGenerator<ScheduledEvent, void, undefined> {
  const stream = (await findScheduleStream(api))?.config.name;
  if (stream === undefined) return;
  const ofSubject = subject === undefined ? `${schedulePrefix}.>` : `${schedulePrefix}.${subject}.*`;
  const filter = subject === undefined || id === undefined ? ofSubject : toScheduleSubject(subject, id);
  for (let seq = fromSequence; ;) {
    const event = await unlessMissing(api.getEvent(stream, { seq, next_by_subj: filter }));
    if (event === undefined) return;
    yield toScheduledEvent(event);
    seq = event.message.seq + 1;
  }
}

export async function countSchedules(api: JetStreamApi, later: StreamInfo): Promise<number> {
  // `total` is the number of matching subjects, whatever the offset. Each schedule has a subject of its own.
  const request = { subjects_filter: `${schedulePrefix}.>`, offset: later.state.messages };
  return (await api.request<{ readonly total?: number }>(`STREAM.INFO.${later.config.name}`, request)).total ?? 0;
}

function toScheduledEvent(event: StoredEvent): ScheduledEvent {
  const { subject, seq: sequence, data = '' } = event.message as StoredEvent['message'] & { readonly data?: string };
  return {
    sequence,
    subject: toEventSubject(subject),
    id: unescapeName(subject.slice(subject.lastIndexOf('.') + 1)),
    dueAt: getDueTime(event),
    headerText: toHeaderText(Buffer.from(event.message.hdrs ?? '', 'base64').toString('latin1')),
    data: Buffer.from(data, 'base64'),
  };
}

/** The inverse of `escapeName()`, except for a name that was truncated. */
function unescapeName(name: string): string {
  return name.replace(/_((?:10|[0-9a-f])?[0-9a-f]{1,4})_/g, (_match, hex: string) =>
    String.fromCodePoint(Number.parseInt(hex, 16)),
  );
}
