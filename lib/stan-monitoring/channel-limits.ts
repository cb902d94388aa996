import { covers } from '../core/options/subject-patterns.js';
import type { ChannelLimits, Storez } from './streaming-types.js';

/**
 * The limits of the narrowest pattern that matches the channel. The server has already applied inheritance to them.
 * Source: nats-streaming-server 0.25.6 stores/limits.go (applyInheritance), stores/common.go (getChannelLimits).
 */
export function getChannelLimits({ limits }: Pick<Storez, 'limits'>, channel: string): ChannelLimits {
  const patterns = Object.keys(limits.channels ?? {}).filter((pattern) => covers(pattern, channel));
  const narrowest = patterns.reduce<string | undefined>(
    (found, pattern) => (found === undefined || isNarrower(pattern, found) ? pattern : found),
    undefined,
  );
  return (narrowest === undefined ? undefined : limits.channels?.[narrowest]) ?? limits;
}

/** `>` is wider than `*`, and `*` wider than a name; the first token that differs decides. */
function isNarrower(pattern: string, other: string): boolean {
  const others = other.split('.');
  for (const [index, token] of pattern.split('.').entries()) {
    const difference = width(token) - width(others[index]);
    if (difference !== 0) return difference > 0;
  }
  return false;
}

function width(token: string | undefined): number {
  if (token === '>') return 0;
  return token === '*' ? 1 : 2;
}
