import type { ChannelInfo } from '../../core/channel-info.js';
import { replaySubject } from '../../core/delivery/dead-letter.js';

/**
 * The channels that hold dead letters. A service that has one listens beside it for what is replayed.
 * @param named - takes channels with such a name too, as a service may have left them behind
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
