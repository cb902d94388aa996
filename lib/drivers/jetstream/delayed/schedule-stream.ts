import { errorCodes } from '../connection/error-codes.js';
import { configurationError, hasErrorCode, isAlreadyExists } from '../connection/jetstream-api.js';
import type { JetStreamApi, JetStreamApiError, StreamConfig, StreamInfo } from '../connection/jetstream-api.js';
import type { ResolvedJetStreamOptions } from '../jetstream-options.js';
import { maxFillRatio } from '../streams/own-stream-table.js';
import { createOwnConfig } from '../streams/stream-config.js';
import { duePrefix, isScheduleStream, schedulePrefix, toScheduleSubject } from '../streams/delayed-subjects.js';
import { toUnsupportedError } from './server-support.js';

/** An operator may give the subjects to a stream of another name. */
const defaultName = 'later';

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
  createStream: CreateStream,
): Promise<StreamInfo> {
  const subjects = [`${schedulePrefix}.>`, `${duePrefix}.>`];
  // A stream with schedules cannot have `discard: new`, so it gets a `max_bytes` only if the account requires one.
  const unlimited = createOwnConfig('delayed', defaultName, subjects, { ...options.stream, maxBytes: undefined });
  const config = { ...unlimited, num_replicas: Math.max(unlimited.num_replicas ?? 1, target.num_replicas ?? 1) };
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
    return await create(api, config, createStream);
  } catch (error) {
    if (!hasErrorCode(error, errorCodes.maxBytesRequired)) throw error;
    return create(api, { ...config, max_bytes: options.stream.maxBytes ?? target.max_bytes ?? -1 }, createStream);
  }
}

type CreateStream = (config: StreamConfig) => Promise<StreamInfo>;

async function create(api: JetStreamApi, config: StreamConfig, createStream: CreateStream): Promise<StreamInfo> {
  try {
    const created = await createStream(config);
    if (created.config.allow_msg_schedules === true) return created;
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
    const existing = await api.streamInfo(config.name);
    // Another process has just created it.
    if (isScheduleStream(existing.config)) return existing;
    throw configurationError(
      `the stream "${config.name}" exists, but is not the one for delayed events`,
      `create their stream under another name: ${JSON.stringify({ ...config, name: 'delayed' })}`,
    );
  }
  // An older server behind this one ignores settings that it does not know.
  await api.deleteStream(config.name);
  throw toUnsupportedError('the server that would host the stream');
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
