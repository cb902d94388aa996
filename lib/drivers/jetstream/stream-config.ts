import { nsPerMs } from '../../core/clock.js';
import { holds } from './jetstream-api.js';
import type { StreamConfig } from './jetstream-api.js';
import { defaultDuplicateWindowMs } from './jetstream-options.js';
import type { DeclaredStream, ResolvedJetStreamOptions, StreamSettings } from './jetstream-options.js';

/** The configuration of a new stream for a subject: the declared one, or a stream for this subject alone. */
export function createStreamConfig(options: ResolvedJetStreamOptions, subject: string): StreamConfig {
  const declared = findDeclared(options, subject);
  if (declared !== undefined) return toConfig(declared.name, declared.subjects, declared.settings);
  return createSingleSubjectConfig(options, subject);
}

export function createSingleSubjectConfig(options: ResolvedJetStreamOptions, subject: string): StreamConfig {
  return toConfig(options.streamName(subject), [subject], options.stream);
}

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
