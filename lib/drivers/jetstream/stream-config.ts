import type { ChannelPurpose } from '../../core/driver/driver.js';
import { nsPerMs } from '../../core/util/clock.js';
import { holds } from './jetstream-api.js';
import type { StreamConfig } from './jetstream-api.js';
import { defaultDuplicateWindowMs } from './jetstream-options.js';
import type { DeclaredStream, ResolvedJetStreamOptions, StreamSettings } from './jetstream-options.js';

/** The configuration of a new stream for a subject: the declared one, or a stream for this subject alone. */
export function createStreamConfig(
  options: ResolvedJetStreamOptions,
  subject: string,
  purpose?: ChannelPurpose,
): StreamConfig {
  const declared = findDeclared(options, subject);
  if (declared !== undefined) return toConfig(declared.name, declared.subjects, declared.settings);
  return createSingleSubjectConfig(options, subject, purpose);
}

export function createSingleSubjectConfig(
  options: ResolvedJetStreamOptions,
  subject: string,
  purpose?: ChannelPurpose,
): StreamConfig {
  const name = options.streamName(subject);
  if (purpose === undefined) return toConfig(name, [subject], options.stream);
  // Dead letters, replays and pauses must not expire with the events. `maxBytes` stays, since an account may require it.
  const unlimited = toConfig(name, [subject], { ...options.stream, maxAgeMs: undefined, maxMessages: undefined });
  const config = { ...unlimited, metadata: { [purposeKey]: purpose } };
  if (purpose === 'deadLetters') return config;
  const small = smallStreams[purpose];
  // A stream reserves its `max_bytes` of the account's quota. Without a limit it reserves nothing.
  if ((options.stream.maxBytes ?? 0) <= small.max_bytes) return config;
  return { ...config, ...small, metadata: { ...config.metadata, [smallStreamKey]: purpose } };
}

/** The metadata key of a stream that holds a service's own state, for the processes that do not know its subjects. */
export const purposeKey = 'nestjs-stan.purpose';

/** The metadata key of a stream that is smaller than `maxBytes` on purpose. */
export const smallStreamKey = 'nestjs-stan.small';

const mebibyte = 1_024 * 1_024;

const smallStreams = {
  // Only the last message matters.
  control: { max_bytes: 4 * mebibyte },
  // Handled replays are deleted, and a full stream rejects new ones, so that their dead letters stay open.
  replays: { max_bytes: 32 * mebibyte, retention: 'interest', discard: 'new' },
  // About 100,000 retry records.
  waiting: { max_bytes: 64 * mebibyte },
} as const;

export function findDeclared({ declare }: ResolvedJetStreamOptions, subject: string): DeclaredStream | undefined {
  return declare.find((stream) => holds(stream, subject));
}

function toConfig(name: string, subjects: readonly string[], settings: StreamSettings): StreamConfig {
  const { replicas = 1, maxAgeMs, maxMessages, maxBytes, duplicateWindowMs = defaultDuplicateWindowMs } = settings;
  const windowMs = Math.min(duplicateWindowMs, maxAgeMs ?? Infinity);
  return {
    name,
    subjects,
    storage: 'file',
    retention: 'limits',
    discard: 'old',
    num_replicas: replicas,
    max_age: (maxAgeMs ?? 0) * nsPerMs,
    max_msgs: maxMessages ?? -1,
    max_bytes: maxBytes ?? -1,
    // The server lowers its default to the operator's limit, but rejects an explicit window above that limit.
    ...(duplicateWindowMs !== defaultDuplicateWindowMs && { duplicate_window: windowMs * nsPerMs }),
  };
}
