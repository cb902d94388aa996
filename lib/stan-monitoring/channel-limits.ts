import { compareWidth, covers } from '../core/options/subject-patterns.js';
import type { ChannelLimits, Storez } from './streaming-types.js';

/**
 * The limits of the narrowest pattern that matches the channel. The server has already applied inheritance to them.
 * Source: nats-streaming-server 0.25.6 stores/limits.go (applyInheritance), stores/common.go (getChannelLimits).
 */
export function getChannelLimits({ limits }: Pick<Storez, 'limits'>, channel: string): ChannelLimits {
  const patterns = Object.keys(limits.channels ?? {}).filter((pattern) => covers(pattern, channel));
  const narrowest = patterns.sort(compareWidth).at(-1);
  return (narrowest === undefined ? undefined : limits.channels?.[narrowest]) ?? limits;
}
