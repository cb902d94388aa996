/*
 * A broker can lose a channel and reuse its sequences: STAN's memory store restarts empty, `-mi` deletes an inactive
 * channel, and an operator recreates a stream. Only an event that is still stored with its known sequence and timestamp
 * proves that a channel is the same. Silence, an empty channel and equal counters do not.
 */

/** Identifies an event even if its sequence is reused. */
export interface EventIdentity {
  readonly sequence: number;
  readonly timestampNs: number;
}

/**
 * Whether a channel is still the one that stored `known`. The result is `unknown` if the channel's limits may have
 * dropped that event, and the caller must then choose the course that loses nothing.
 * @param found - the first event of a read that started at `known.sequence`; `undefined` if none arrived
 * @param lastSequence - the channel's counter, if available; 0 for a missing channel. It survives the expiry of all
 * events, but may lag on a cluster member, so it counts only if the read found nothing.
 */
export function compareChannel(
  known: EventIdentity,
  found: EventIdentity | undefined,
  lastSequence = Infinity,
): 'same' | 'replaced' | 'unknown' {
  if (found === undefined) return lastSequence < known.sequence ? 'replaced' : 'unknown';
  if (found.sequence > known.sequence) return 'unknown';
  return isSameEvent(known, found) ? 'same' : 'replaced';
}

export function isSameEvent(a: EventIdentity, b: EventIdentity): boolean {
  return a.sequence === b.sequence && a.timestampNs === b.timestampNs;
}
