import { formatShellCommand } from '../../core/errors/shell-command.js';

/** Follows each advice to raise a stream's replicas. It names the version, since a cluster may run several. */
export const scaleUpCaution =
  'on a nats-server before 2.15, first upgrade or stop the publishers (before 2.12, upgrade), since the new replicas may otherwise lack older events';

/**
 * `nats stream info` shows only the leader's copy, and lists an incomplete replica as current. Such a replica starts
 * late or, before 2.12, may number the new events from 1, so that only `first_ts` differs. On 2.10, that field can
 * also differ between healthy replicas whose events have expired.
 */
export const replicaCheck =
  "check that the stream has the same first_seq, last_seq and (unless it is empty) first_ts in each server's /jsz?streams=true, apart from events that arrive or expire meanwhile";

/**
 * Going back to one replica keeps only the leader's copy, so that leader must be the server that had the stream.
 * nats-server 2.15 removes the other copies after its reply, and keeps them if the replicas are raised before then.
 */
export function adviseReplicaRepair(stream: string, replicas: number, oldLeader: string | undefined): string {
  const edit = (count: number): string => formatShellCommand('nats stream edit', [stream], [`--replicas=${count}`]);
  const info = formatShellCommand('nats stream info', [stream]);
  const server = oldLeader === undefined ? 'the server with the oldest events' : `"${oldLeader}"`;
  return (
    `${replicaCheck}; if they differ, stop the publishers and services, and repeat these steps until they match: ` +
    `make sure that ${server} is the leader, since only its copy is kept, run "${edit(1)}", ` +
    `wait until "${info}" lists no other replica, and run "${edit(replicas)}"`
  );
}
