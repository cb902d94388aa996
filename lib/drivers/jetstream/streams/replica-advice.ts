/** Follows each advice to raise a stream's replicas. It names the version, since a cluster may run several. */
export const scaleUpCaution =
  'on a nats-server before 2.15, first upgrade all servers, since the new replicas may otherwise lack older events';

/**
 * `nats stream info` shows only the leader's copy, and lists an incomplete replica as current. Such a replica starts
 * late or, before 2.12, may number the new events from 1, so that only `first_ts` differs. On 2.10, that field can
 * also differ between healthy replicas whose events have expired.
 */
export const replicaCheck =
  "check that the stream has the same first_seq, last_seq and (unless it is empty) first_ts in each server's /jsz?streams=true, apart from events that arrive or expire meanwhile";
