/** What the driver does differently on a real server and on the embedded broker. */
export interface ServerTraits {
  /** Whether a temporary subscription must flush a resumed durable, and check the channel at the end of a pause. */
  readonly needsProbes: boolean;
  /** After a restart, how long a channel must be silent to count as lacking an event. Default: `connectTimeoutMs`. */
  readonly silenceMs?: number;
  /** How often a subscription is retried while its channel is at `max_subs`. */
  readonly maxLimitRetries: number;
}

export function getServerTraits(
  info: { readonly server_name?: unknown; readonly go?: unknown } | undefined,
): ServerTraits {
  // A real server may have any name, but always reports its Go version.
  return info?.server_name === 'nestjs-stan' && info.go === undefined ? embeddedBroker : realServer;
}

export const realServer: ServerTraits = {
  needsProbes: true,
  // The probe of another handler or instance may hold the last slot for a moment.
  maxLimitRetries: 3,
};

const embeddedBroker: ServerTraits = {
  // It always flushes, and users' tests would see a probe as an extra subscription.
  needsProbes: false,
  // It sends a stored event right after its confirmation.
  silenceMs: 100,
  maxLimitRetries: 0,
};
