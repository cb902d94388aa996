import { nsPerMs } from '../../core/clock.js';
import type { LastEvent, StreamLimits } from '../../core/driver/driver.js';
import { unlessMissing } from './jetstream-api.js';
import type { JetStreamApi } from './jetstream-api.js';
import type { JetStreamStreams } from './jetstream-streams.js';
import { toHeaderText } from './nats-headers.js';

/** See `Driver.readLimits()`. */
export async function readLimits(api: JetStreamApi, streams: JetStreamStreams, subject: string): Promise<StreamLimits> {
  const { config } = await api.streamInfo(await streams.ensure(subject));
  const { name, retention = 'limits', max_age: maxAgeNs = 0, duplicate_window: windowNs = 0 } = config;
  const maxAgeMs = maxAgeNs > 0 ? maxAgeNs / nsPerMs : Infinity;
  return { stream: name, retention, maxAgeMs, duplicateWindowMs: windowNs / nsPerMs };
}

/** See `Driver.readLast()`. It bypasses the cache of streams, since the subject may have moved. */
export async function readLast(
  api: JetStreamApi,
  streams: JetStreamStreams,
  subject: string,
): Promise<LastEvent | undefined> {
  const stream = await streams.check(subject);
  if (stream === undefined) return undefined;
  const request = api.getEvent(stream.name, { last_by_subj: subject });
  const event = await unlessMissing(request);
  if (event === undefined) return undefined;
  const headerText = toHeaderText(Buffer.from(event.message.hdrs ?? '', 'base64').toString('latin1'));
  return { timestampNs: Date.parse(event.message.time) * nsPerMs, headerText };
}
