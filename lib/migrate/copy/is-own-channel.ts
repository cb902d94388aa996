import { replayedSubject, replaySubject } from '../../core/dead-letters/dead-letter.js';
import { getControlSubject, getDeadLetterSubject, getSchedulesSubject } from '../../core/options/service.js';

/**
 * Whether a channel holds dead letters, replays, pauses or schedules, which must not expire. A dead-letter channel with a
 * custom name is known by its replay channel.
 */
export function isOwnChannel(channel: string, channels: ReadonlySet<string>): boolean {
  const [service = ''] = channel.split(':');
  const queue = replayedSubject(channel);
  return (
    [getDeadLetterSubject, getControlSubject, getSchedulesSubject].some((getName) => getName(service) === channel) ||
    channels.has(replaySubject(channel)) ||
    (queue !== undefined && (queue === getDeadLetterSubject(service) || channels.has(queue)))
  );
}
