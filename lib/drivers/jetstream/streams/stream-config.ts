import { nsPerMs } from '../../../core/util/clock.js';
import { holds } from '../connection/jetstream-api.js';
import type { StreamConfig } from '../connection/jetstream-api.js';
import { defaultDuplicateWindowMs } from '../jetstream-options.js';
import type { DeclaredStream, JetStreamStreamOptions, ResolvedJetStreamOptions } from '../jetstream-options.js';
import { ownStreams } from './own-stream-table.js';
import type { StreamPurpose } from './own-stream-table.js';

/** The configuration of a new stream for a subject: the declared one, or a stream for this subject alone. */
export function createStreamConfig(
  options: ResolvedJetStreamOptions,
  subject: string,
  purpose?: StreamPurpose,
): StreamConfig {
  const declared = findDeclared(options, subject);
  if (declared !== undefined) return toConfig(declared.name, declared.subjects, declared.settings);
  return createSingleSubjectConfig(options, subject, purpose);
}

export function createSingleSubjectConfig(
  { streamName, stream }: ResolvedJetStreamOptions,
  subject: string,
  purpose?: StreamPurpose,
): StreamConfig {
  const name = streamName(subject);
  return purpose === undefined ? toConfig(name, [subject], stream) : createOwnConfig(purpose, name, [subject], stream);
}

export function createOwnConfig(
  purpose: StreamPurpose,
  name: string,
  subjects: readonly string[],
  settings: JetStreamStreamOptions,
): StreamConfig {
  const { required, options, small } = ownStreams[purpose];
  const applied = Object.fromEntries(options.map((option) => [option, settings[option]]));
  const config = { ...toConfig(name, subjects, applied), ...required, metadata: { [purposeKey]: purpose } };
  // Without a limit, a stream reserves nothing.
  if (small === undefined || (settings.maxBytes ?? 0) <= small.max_bytes) return config;
  return { ...config, ...small };
}

/** The metadata key of one of the package's own streams, for the processes that do not know its subjects. */
const purposeKey = 'nestjs-stan.purpose';

/** The purpose in a stream's metadata, unless it is from a newer release. */
export function getPurpose({ metadata }: StreamConfig): StreamPurpose | undefined {
  const purpose = metadata?.[purposeKey] ?? '';
  return Object.hasOwn(ownStreams, purpose) ? (purpose as StreamPurpose) : undefined;
}

export function findDeclared({ declare }: ResolvedJetStreamOptions, subject: string): DeclaredStream | undefined {
  return declare.find((stream) => holds(stream, subject));
}

function toConfig(name: string, subjects: readonly string[], settings: JetStreamStreamOptions): StreamConfig {
  const { replicas, maxAgeMs, maxMessages, maxBytes, duplicateWindowMs = defaultDuplicateWindowMs } = settings;
  const windowMs = Math.min(duplicateWindowMs, maxAgeMs ?? Infinity);
  return {
    name,
    subjects,
    storage: 'file',
    retention: 'limits',
    discard: 'old',
    // The default depends on the server; see `StreamReplicas`.
    num_replicas: replicas,
    max_age: (maxAgeMs ?? 0) * nsPerMs,
    max_msgs: maxMessages ?? -1,
    max_bytes: maxBytes ?? -1,
    // The server lowers its default to the operator's limit, but rejects an explicit window above that limit.
    ...(duplicateWindowMs !== defaultDuplicateWindowMs && { duplicate_window: windowMs * nsPerMs }),
  };
}
