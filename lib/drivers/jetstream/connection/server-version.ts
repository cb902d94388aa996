export type ServerVersion = readonly [major: number, minor: number];

/** Whether a nats-server, such as `2.10.29`, is older than a release. */
export function isOlder(server: string, [major, minor]: ServerVersion): boolean {
  const [serverMajor = 0, serverMinor = 0] = server.split('.').map(Number);
  return serverMajor < major || (serverMajor === major && serverMinor < minor);
}
