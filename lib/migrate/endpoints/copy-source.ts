/*
 * Several STAN systems with one cluster id may migrate into one account, and STAN has no other id that survives a
 * restart. So the copier gives all streams of one system the same source id.
 */
import { createHash, randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import type { CopiedStream } from './copied-stream.js';
import type { StanEndpoint } from './endpoints.js';

type Source = Pick<StanEndpoint, 'clusterId' | 'servers'>;

export const createSourceId = (stan: Source): string => `${hashAddress(stan)}.${randomUUID()}`;

/**
 * Selects a server's copies: those of its channels, and the unfinished ones that share a source id with one of them. A
 * server without channels is recognized only on the host and at the address with which its copy began.
 */
export function selectOwnCopies(
  stan: Source,
  channels: ReadonlyMap<string, unknown>,
  copies: Iterable<CopiedStream>,
): CopiedStream[] {
  const ofCluster = [...copies].filter(({ cluster }) => cluster === stan.clusterId);
  if (channels.size === 0) {
    const address = hashAddress(stan);
    const found = ofCluster.filter(({ sourceId }) => sourceId?.startsWith(address) === true);
    // A forwarded port may have led to several systems.
    return new Set(found.map(({ sourceId }) => sourceId)).size === 1 ? found : [];
  }
  const ids = new Set(ofCluster.filter(({ channel }) => channels.has(channel)).map(({ sourceId }) => sourceId));
  ids.delete(undefined);
  return ofCluster.filter(
    ({ channel, stage, sourceId }) => channels.has(channel) || (stage !== 'finished' && ids.has(sourceId)),
  );
}

/** Includes the host, since a name such as `localhost` depends on it, and omits credentials. */
function hashAddress({ servers }: Source): string {
  const addresses = servers.replaceAll(/[^,]*(?:@|\/\/)/g, '');
  return createHash('sha256').update(`${hostname()} ${addresses}`).digest('hex').slice(0, 16);
}
