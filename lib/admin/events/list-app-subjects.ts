import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import {
  getControlSubject,
  getDeadLetterSubject,
  getSchedulesSubject,
  getWaitingSubject,
} from '../../core/options/service.js';
import { covers, isPattern } from '../../core/options/subject-patterns.js';
import { findDeadLetterChannels } from '../dead-letters/find-dead-letter-channels.js';
import { readChannels } from '../shared/session.js';
import type { Session } from '../shared/session.js';
import type { EventSearch } from './event-search.js';

interface AppSubjects {
  /** Subjects and patterns that do not overlap, so that each event is read once. */
  readonly subjects: readonly string[];
  /** False for an internal subject, which one of the patterns may match. */
  readonly includes: (subject: string) => boolean;
}

const internalSuffixes = [getControlSubject(''), getDeadLetterSubject(''), getSchedulesSubject('')];

/** Lists the subjects that have events, except those that this package or NATS uses internally. */
export async function listAppSubjects(
  session: Session,
  { failures, warnings }: Pick<EventSearch, 'failures' | 'warnings'>,
): Promise<AppSubjects> {
  const channels = await readChannels(await session.channels(failures.onStandby), failures.onUnavailable);
  const queues = new Set(findDeadLetterChannels(channels).flatMap(({ subject }) => [subject, replaySubject(subject)]));
  const includes = (subject: string): boolean =>
    !queues.has(subject) &&
    !internalSuffixes.some((suffix) => subject.endsWith(suffix)) &&
    !subject.includes(`${getWaitingSubject('')}.`) &&
    !(session.isJetStream && /^[$_]/.test(subject));

  // Of a wildcard stream, the channels name only the subjects that have a consumer.
  const patterns: string[] = [];
  const workQueues = new Set<string | undefined>();
  for await (const { items } of (await session.jetStreamApi())?.listStreams() ?? [])
    for (const { config } of items.filter(({ state }) => state.messages > 0)) {
      if (config.retention === 'workqueue') {
        workQueues.add(config.name);
        warnings.push(`left out the stream "${config.name}", because reading a work queue would consume its events`);
      } else patterns.push(...(config.subjects ?? []).filter(isPattern));
    }
  const literals = channels
    .filter(({ events, isView, stream }) => events > 0 && isView !== true && !workQueues.has(stream))
    .filter(({ subject }) => !patterns.some((pattern) => covers(pattern, subject)))
    // Smallest first, so that a time limit leaves out as few subjects as possible.
    .sort((one, other) => one.events - other.events)
    .map(({ subject }) => subject);
  return { subjects: [...new Set([...literals, ...patterns])].filter(includes), includes };
}
