import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { isForbidden } from '../../drivers/jetstream/connection/jetstream-api.js';
import { getNextEvent } from '../../drivers/jetstream/find-event.js';
import { readFirst } from '../shared/channel-reader.js';
import type { Session } from '../shared/session.js';
import { Reusable } from './reusable.js';

export type ReadEventTime = (channel: ChannelInfo, sequence: number) => Promise<Date | undefined>;

/** Reads when events were stored. The worst subscriptions seldom move, so the next overview needs the same events. */
export class EventTimes {
  private times = new Map<string, Reusable<Date | undefined>>();

  constructor(private readonly session: Session) {}

  /** Creates the reader for one overview. Only the times that it reads are kept for the next. */
  createReader(reuseMs: number): ReadEventTime {
    const earlier = this.times;
    this.times = new Map();
    return (channel, sequence) => {
      const key = `${channel.subject} ${sequence}`;
      const time = earlier.get(key) ?? new Reusable<Date | undefined>();
      this.times.set(key, time);
      // The age is a detail, and the user may lack the permission to read the subject.
      return time.get(reuseMs, () => readStoredAt(this.session, channel, sequence)).catch(() => undefined);
    };
  }
}

/** The time of the first event from a sequence on. A JetStream subscription would create and delete a consumer. */
async function readStoredAt(
  session: Session,
  { subject, stream }: ChannelInfo,
  sequence: number,
): Promise<Date | undefined> {
  const api = await session.jetStreamApi();
  if (api !== undefined && stream !== undefined) {
    try {
      const event = await getNextEvent(api, stream, subject, sequence);
      return event === undefined ? undefined : new Date(event.storedAtMs);
    } catch (error) {
      if (!isForbidden(error)) throw error;
    }
  }
  return (await readFirst((await session.connect()).driver, subject, sequence))?.storedAt;
}
