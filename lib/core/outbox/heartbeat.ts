/** A heartbeat is stored as a lease under this prefix. */
const prefix = 'heartbeat of ';

/** The lease that all relays of a service renew, whether or not they are publishing. */
export function getHeartbeatLease(service: string): { readonly name: string; readonly owner: string } {
  return { name: prefix + service, owner: 'any relay' };
}

/** Implements `OutboxAdmin.relays()`, given all stored leases. */
export function getRelayStates(
  leases: readonly { readonly name: string; readonly isHeld: boolean }[],
): Map<string, 'running' | 'stopped'> {
  const states = new Map<string, 'running' | 'stopped'>();
  for (const { name, isHeld } of leases) {
    const isHeartbeat = name.startsWith(prefix);
    const service = isHeartbeat ? name.slice(prefix.length) : name;
    if (isHeld) states.set(service, 'running');
    else if (isHeartbeat && !states.has(service)) states.set(service, 'stopped');
  }
  return states;
}
