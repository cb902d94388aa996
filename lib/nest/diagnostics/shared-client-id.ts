import { publisherIdAdvice } from '../../core/errors/connection.js';
import type { ResolvedConnectionOptions } from '../../core/options/connection.js';

type Identity = Pick<ResolvedConnectionOptions, 'clusterId' | 'clientId' | 'driver'>;

/** Clients of this process that have not connected yet. */
const idle = new Set<string>();

export function registerIdleClient(identity: Identity): void {
  idle.add(toKey(identity));
}

export function unregisterIdleClient(identity: Identity): void {
  idle.delete(toKey(identity));
}

/**
 * Returns a warning if an idle client has the same client id as a server. STAN would reject that client on its first
 * publish; JetStream allows it.
 */
export function checkSharedClientId(listener: Identity): string | undefined {
  if (listener.driver !== undefined || !idle.has(toKey(listener))) return undefined;
  return `a ClientStan of this process has the client id "${listener.clientId}" too, and cannot connect: ${publisherIdAdvice}`;
}

function toKey({ clusterId, clientId }: Identity): string {
  return JSON.stringify([clusterId, clientId]);
}
