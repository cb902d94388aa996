import type { JetStreamApi, StreamConfig } from '../connection/jetstream-api.js';
import type { AccountInfo } from '../connection/jetstream-types.js';

/**
 * Whether a stream of events fits into the account's quota now, but would not once `config` is created. False if the
 * quota cannot be read. Source: nats-server 2.15.2 server/jetstream.go (checkBytesLimits).
 */
export async function takesLastRoom(api: JetStreamApi, config: StreamConfig, eventBytes = 0): Promise<boolean> {
  const account = await api.request<AccountInfo>('INFO').catch(() => undefined);
  if (account === undefined) return false;
  const { num_replicas: replicas = 1, max_bytes: ownBytes = -1 } = config;
  const tier = account.tiers?.[`R${replicas}`];
  const { streams, reserved_storage: reservedBytes = 0, limits } = tier ?? account;
  if (streams + 1 === limits.max_streams) return true;
  // Without tiers each replica counts, but the server reports one, so assume that all streams have as many as this one.
  const freeBytes = limits.max_storage / (tier === undefined ? replicas : 1) - reservedBytes;
  return ownBytes > 0 && freeBytes >= eventBytes && freeBytes - ownBytes < eventBytes;
}
