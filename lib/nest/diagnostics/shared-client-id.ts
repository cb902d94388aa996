import { publisherIdAdvice } from '../../core/errors/connection.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';

type Identity = Pick<ResolvedConnectionOptions, 'clusterId' | 'clientId' | 'driver'>;

/** Clients of this process that connect with their first event. */
const idle = new Set<string>();

/** Notes a client that has not begun to connect. */
export function registerIdleClient(identity: Identity): void {
  idle.add(toKey(identity));
}

export function unregisterIdleClient(identity: Identity): void {
  idle.delete(toKey(identity));
}

/**
 * What to say at the start of a listener whose id a waiting publisher has too, which STAN would refuse with its first event.
 * Other brokers do not mind.
 */
export function checkSharedClientId(listener: Identity): string | undefined {
  if (listener.driver !== undefined || !idle.has(toKey(listener))) return undefined;
  return `a ClientStan of this process has the client id "${listener.clientId}" too, and cannot connect: ${publisherIdAdvice}`;
}

function toKey({ clusterId, clientId }: Identity): string {
  return JSON.stringify([clusterId, clientId]);
}
