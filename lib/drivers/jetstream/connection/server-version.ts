export type ServerVersion = readonly [major: number, minor: number];

/** Whether a nats-server, such as `2.10.29`, is older than a release. */
export function isOlder(server: string, [major, minor]: ServerVersion): boolean {
  const [serverMajor = 0, serverMinor = 0] = server.split('.').map(Number);
  return serverMajor < major || (serverMajor === major && serverMinor < minor);
}

/** Whether later traffic of a connection can overwrite the destination of its message trace [JS-PUB-6]. */
export function mayMisdirectTraces(server: string): boolean {
  const [major, minor, patch = 0] = server.split('.').map((part) => Number.parseInt(part, 10));
  if (major !== 2) return false;
  return (minor === 11 && patch >= 15) || (minor === 12 && patch >= 6 && patch <= 11) || (minor === 14 && patch <= 2);
}

/**
 * Whether the new replicas of a stream that had one can lack its older events. The leader accepts events before it sends
 * its snapshot, and an empty replica starts at the first event that it gets. Since 2.15, the snapshot comes first.
 * Before 2.12, an empty replica can also win the first election, even in an idle stream.
 * Source: nats-server 2.10.29 to 2.14.11 server/jetstream_cluster.go (monitorStream, errLastSeqMismatch), raft.go (ScaleUp).
 */
export function mayLoseEventsInScaleUp(server: string): boolean {
  return isOlder(server, [2, 15]);
}
