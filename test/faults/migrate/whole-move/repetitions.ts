// Identifies the duplicates that the servers cause, with or without a migration. Any other duplicate is a bug.
import type { Kill, Side } from './servers.js';

/** A completed handler run. Times are from `performance.now()`. */
export interface Handling {
  readonly side: Side;
  readonly at: number;
}

/** An event that a publisher has sent to STAN, and its ack. */
export interface Stored {
  readonly side: Side;
  readonly sentAt: number;
  readonly ackedAt: number;
}

/** How far acks and handlers may lag on a busy machine. */
const busyForMs = 3_000;
/** A STAN leader replicates acks once a second [STAN-FO-4]. JetStream writes a consumer's acks to disk every 100 ms. */
const ackReplicationMs = 1_000 + busyForMs;

/**
 * Whether a redelivery was unavoidable, because the server was killed before it had stored the ack.
 * @param stored - the events of the channel
 */
export function isSentAgainByServer(
  [first, second]: readonly [Handling, Handling],
  kills: readonly Kill[],
  stored: readonly Stored[],
): boolean {
  return kills.some((kill) => {
    if (kill.side !== first.side || second.at < kill.at || first.at > kill.backAt + busyForMs) return false;
    const knownUntil =
      kill.side === 'stan' && !kill.isOneOfSeveral
        ? lastStoreBefore(kill, stored) - busyForMs
        : kill.at - ackReplicationMs;
    return first.at > knownUntil;
  });
}

/** STAN stores what was acked together with the channel's next event [STAN-ACK-12]. */
function lastStoreBefore({ at }: Kill, stored: readonly Stored[]): number {
  const before = stored.filter(({ side, ackedAt }) => side === 'stan' && ackedAt < at);
  return Math.max(0, ...before.map(({ sentAt }) => sentAt));
}
