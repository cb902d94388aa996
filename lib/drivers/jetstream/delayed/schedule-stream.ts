import { nsPerMs } from '../../../core/util/clock.js';
import { configurationError, isAlreadyExists, JetStreamApiError } from '../jetstream-api.js';
import type { JetStreamApi, StreamConfig, StreamInfo } from '../jetstream-api.js';
import type { ResolvedJetStreamOptions } from '../jetstream-options.js';
import { duePrefix, isScheduleStream, schedulePrefix, toScheduleSubject } from './schedule.js';
import { toUnsupportedError } from './server-support.js';

/** An operator may give the subjects to a stream of another name. */
const defaultName = 'later';

/** Without acks nothing shows that a due event has arrived, so due events age out until a durable source exists. */
const plainMaxAgeNs = 86_400_000 * nsPerMs;

/** A stream with schedules cannot have `discard: new`: when it is full, it drops the oldest schedule. */
export const maxFillRatio = 0.8;

/** Source: nats-server 2.15.2 server/errors.json (JSStreamMaxBytesRequired). */
const maxBytesRequired = 10_113;

export async function findScheduleStream(api: JetStreamApi): Promise<StreamInfo | undefined> {
  const found = await api.findStream(toScheduleSubject('any', 'id'));
  return found !== undefined && isScheduleStream(found.config) ? found : undefined;
}

/** Finds or creates the stream that stores the delayed events of a subject. Rejects with a `JetStreamApiError`. */
export async function ensureScheduleStream(
  api: JetStreamApi,
  options: ResolvedJetStreamOptions,
  subject: string,
  target: StreamConfig,
): Promise<StreamInfo> {
  const config: StreamConfig = {
    name: defaultName,
    subjects: [`${schedulePrefix}.>`, `${duePrefix}.>`],
    storage: 'file',
    num_replicas: Math.max(options.stream.replicas ?? 1, target.num_replicas ?? 1),
    allow_msg_ttl: true,
    allow_msg_schedules: true,
  };
  const found = await api.findStream(toScheduleSubject(subject, 'id'));
  if (found !== undefined) {
    const { name, allow_msg_schedules: hasSchedules, allow_msg_ttl: hasTtls } = found.config;
    if (hasSchedules === true && hasTtls === true && isScheduleStream(found.config)) return found;
    throw configurationError(
      `the stream "${name}" has the subject "${schedulePrefix}.${subject}", but is not configured for delayed events`,
      `remove the subject from it, or configure it like ${JSON.stringify(config)}`,
    );
  }
  if (options.streams === 'require') {
    throw configurationError(
      "there is no stream for delayed events, and streams: 'require' does not create one",
      `add ${JSON.stringify(config)}`,
    );
  }
  try {
    return await create(api, config);
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || error.errorCode !== maxBytesRequired) throw error;
    return create(api, { ...config, max_bytes: options.stream.maxBytes ?? target.max_bytes ?? -1 });
  }
}

async function create(api: JetStreamApi, config: StreamConfig): Promise<StreamInfo> {
  try {
    const created = await api.createStream({ ...config, max_age: plainMaxAgeNs });
    if (created.config.allow_msg_schedules === true) return created;
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
    const existing = await api.streamInfo(config.name);
    // Another process has just created it.
    if (isScheduleStream(existing.config)) return existing;
    throw configurationError(
      `the stream "${config.name}" exists, but is not the one for delayed events`,
      `create a stream of another name for them: ${JSON.stringify({ ...config, name: 'delayed' })}`,
    );
  }
  // An older server behind this one ignores settings that it does not know.
  await api.deleteStream(config.name);
  throw toUnsupportedError('the server that would host the stream');
}

/** The settings that the schedule stream lacks to be as safe as a target; `undefined` if there are none. */
export function findMissingSettings(
  later: StreamConfig,
  target: StreamConfig,
  hasDurableSource: boolean,
): Partial<StreamConfig> | undefined {
  const { num_replicas: replicas = 1 } = target;
  const settings = {
    ...(replicas > (later.num_replicas ?? 1) && { num_replicas: replicas }),
    // Any other max_age is an operator's choice.
    ...(hasDurableSource && later.max_age === plainMaxAgeNs && { max_age: 0 }),
  };
  return Object.keys(settings).length === 0 ? undefined : settings;
}

/** @throws JetStreamApiError if further schedules could push older ones out of the stream */
export function assertCapacity({ config, state }: StreamInfo): void {
  const { name, max_bytes: maxBytes = -1, max_msgs: maxMessages = -1 } = config;
  if (maxBytes > 0 && state.bytes > maxBytes * maxFillRatio) throw toFullError(name, 'max_bytes');
  if (maxMessages > 0 && state.messages > maxMessages * maxFillRatio) throw toFullError(name, 'max_msgs');
}

export function toFullError(stream: string, limit: string): JetStreamApiError {
  return configurationError(
    `the stream "${stream}" is nearly full, and would drop the oldest delayed events`,
    `raise its ${limit}`,
  );
}
