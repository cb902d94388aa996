import { toStreamName } from '../../drivers/jetstream/jetstream-streams.js';
import type { CopiedStream, StreamConfig } from './copied-stream.js';

/** The subjects by which alone a copy can be written. */
export interface PrivateSubjects {
  /** Takes events, which are stored under the channel's name. */
  readonly events: string;
  /** Takes what stands in for events that STAN has dropped. */
  readonly gaps: string;
  /** Takes nothing: an answer from there says that all that was sent before has arrived. */
  readonly fence: string;
}

/** Of a channel's copy, or of the one that it will have. */
export function getPrivateSubjects(channel: string, copy: Pick<CopiedStream, 'config'> | undefined): PrivateSubjects {
  const { src = '' } = (copy?.config['subject_transform'] ?? {}) as { readonly src?: string };
  // STAN takes no "/" in the name of a channel, so only the copier writes there. Copies that older versions began have a ".".
  const start = /^(_migrate\..*)m$/.exec(src)?.[1] ?? `_migrate.${toStreamName(channel)}./`;
  return { events: `${start}m`, gaps: `${start}gap`, fence: `${start}fence` };
}

/** What makes a stream a copy that only the copier can write to. */
export function getClosedStreamConfig(
  channel: string,
  { events, gaps }: PrivateSubjects,
): Pick<StreamConfig, 'subjects' | 'subject_transform'> {
  return { subjects: [events, gaps], subject_transform: { src: events, dest: channel } };
}
