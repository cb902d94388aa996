import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';

/**
 * Finds dead-letter channels by the replay channel that a service opens next to each.
 * @param named - also matches channels by name, for services that have been removed
 */
export function findDeadLetterChannels(channels: readonly ChannelInfo[], named?: RegExp): ChannelInfo[] {
  const subjects = new Set(channels.map(({ subject }) => subject));
  const replays = new Set(channels.map(({ subject }) => replaySubject(subject)));
  return channels.filter(
    ({ subject, isView }) =>
      isView !== true &&
      !replays.has(subject) &&
      (subjects.has(replaySubject(subject)) || named?.test(subject) === true),
  );
}
