import { toStreamName } from '../../drivers/jetstream/streams/jetstream-streams.js';
import type { CopiedStream, StreamConfig } from './copied-stream.js';

/** The only subjects that write to a stream while it is being copied. */
export interface PrivateSubjects {
  /** For events, which are stored under the channel's name. */
  readonly events: string;
  /** For the placeholders of events that STAN has dropped. */
  readonly gaps: string;
  /** Stores nothing: a reply proves that all earlier writes have arrived. */
  readonly fence: string;
}

/** Returns the subjects of a channel's existing or future stream. */
export function getPrivateSubjects(channel: string, copy: Pick<CopiedStream, 'config'> | undefined): PrivateSubjects {
  const { src = '' } = (copy?.config['subject_transform'] ?? {}) as { readonly src?: string };
  // A channel name cannot contain "/", so only the copier writes here. Streams created by older releases lack the "/".
  const start = /^(_migrate\..*)m$/.exec(src)?.[1] ?? `_migrate.${toStreamName(channel)}./`;
  return { events: `${start}m`, gaps: `${start}gap`, fence: `${start}fence` };
}

/** The configuration that lets only the copier write to a stream. */
export function getClosedStreamConfig(
  channel: string,
  { events, gaps }: PrivateSubjects,
): Pick<StreamConfig, 'subjects' | 'subject_transform'> {
  return { subjects: [events, gaps], subject_transform: { src: events, dest: channel } };
}
