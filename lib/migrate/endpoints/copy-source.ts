/*
 * Several STAN systems with one cluster id may migrate into one account, and STAN has no other id that survives a
 * restart. So the copier gives all streams of one system the same source id.
 */
import { createHash, randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import { getChannelLimits } from '../../stan-monitoring/channel-limits.js';
import type { Channelz } from '../../stan-monitoring/index.js';
import type { CopiedStream } from './copied-stream.js';
import type { StanEndpoint } from './endpoints.js';

type Source = Pick<StanEndpoint, 'clusterId' | 'servers'>;
type Channels = ReadonlyMap<string, Channelz>;

export const createSourceId = (stan: Source): string => `${hashAddress(stan)}.${randomUUID()}`;

/**
 * Selects a server's copies: those of its channels, and those of the channels that it has lost. A channel that STAN may
 * have deleted as inactive is not selected, since the copier would recreate it and could exhaust `max_channels`.
 */
export async function selectOwnCopies(
  stan: StanEndpoint,
  channels: Channels,
  copies: Iterable<CopiedStream>,
): Promise<CopiedStream[]> {
  const ofCluster = [...copies].filter(({ cluster }) => cluster === stan.clusterId);
  if (ofCluster.every(({ channel }) => channels.has(channel))) return ofCluster;
  const ids = findSourceIds(stan, channels, ofCluster);
  const store = await stan.monitoring.storez();
  return ofCluster.filter(({ channel, stage, sourceId }) => {
    if (channels.has(channel)) return true;
    if (sourceId === undefined || getChannelLimits(store, channel).max_inactivity > 0) return false;
    return ids.has(sourceId) && (stage !== 'finished' || channels.size === 0);
  });
}

/**
 * Finds the source ids of a server in the copies of its channels. An unused channel is no evidence, since any
 * subscriber creates it. A server without events is recognized only by the host and address with which its copy began.
 */
export function findSourceIds(stan: Source, channels: Channels, copies: readonly CopiedStream[]): Set<string> {
  const ofCluster = copies.filter(({ cluster }) => cluster === stan.clusterId);
  const hasNoChannels = channels.size === 0;
  if (hasNoChannels) return findIdByAddress(stan, ofCluster);

  const ofChannels = ofCluster.filter(({ channel }) => channels.has(channel));
  const hasOnlyUnusedChannels = [...channels.values()].every(({ last_seq: last }) => last === 0);
  if (hasOnlyUnusedChannels) return findIdByAddress(stan, ofChannels);

  const ofUsedChannels = ofChannels.filter(({ channel }) => channels.get(channel)?.last_seq !== 0);
  return new Set(listIds(ofUsedChannels));
}

function findIdByAddress(stan: Source, copies: readonly CopiedStream[]): Set<string> {
  const address = hashAddress(stan);
  const ids = new Set(listIds(copies).filter((id) => id.startsWith(address)));
  // A forwarded port may have led to several systems.
  return ids.size > 1 ? new Set() : ids;
}

const listIds = (copies: readonly CopiedStream[]): string[] => copies.flatMap(({ sourceId }) => sourceId ?? []);

/** Includes the host, since a name such as `localhost` depends on it, and omits credentials. */
function hashAddress({ servers }: Source): string {
  const addresses = servers.replaceAll(/[^,]*(?:@|\/\/)/g, '');
  return createHash('sha256').update(`${hostname()} ${addresses}`).digest('hex').slice(0, 16);
}
