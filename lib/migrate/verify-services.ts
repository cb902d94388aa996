import { listServices } from './positions/list-services.js';
import type { DurablePosition } from './positions/service.js';
import { findMoved, toConsumerRef } from './positions/moved-consumer.js';
import { assertLeader } from './endpoints/same-system.js';
import type { Endpoints } from './endpoints/endpoints.js';

export interface VerifiedPosition {
  readonly channel: string;
  readonly service: string;
  /** Set for a durable without a queue group. */
  readonly clientId?: string | undefined;
  /**
   * - `equal`: the same as on STAN, including unacked events.
   * - `went-on`: the service has since read on JetStream.
   * - `different`: something else has changed one of the positions.
   * - `on-stan`: the service has not moved.
   */
  readonly state: 'equal' | 'went-on' | 'different' | 'on-stan';
  /** Unacked events on JetStream, or on STAN if the service has not moved. */
  readonly unacked: number;
}

/**
 * Compares each service's position with the one it had on STAN, by last delivered sequence and unacked count.
 * Read-only.
 */
export async function verifyServices(endpoints: Endpoints): Promise<VerifiedPosition[]> {
  await assertLeader(endpoints.stan);
  const { services } = await listServices(endpoints);
  const positions = services.flatMap((service) => service.positions.map((position) => ({ service, position })));
  const verified: VerifiedPosition[] = [];
  for (const { service, position } of positions)
    verified.push({
      channel: position.channel,
      service: service.name,
      clientId: service.clientId,
      ...(await compare(endpoints, position)),
    });
  return verified;
}

async function compare(
  { jetstream }: Endpoints,
  position: DurablePosition,
): Promise<Pick<VerifiedPosition, 'state' | 'unacked'>> {
  const { location, pendingCount, lastSent } = position;
  const moved = location === 'moved' ? await findMoved(jetstream, toConsumerRef(position)) : undefined;
  if (moved === undefined) return { state: 'on-stan', unacked: pendingCount };
  const { found, memory } = moved;
  const { num_ack_pending: unacked, delivered } = found;
  if (memory.taken !== undefined && delivered.consumer_seq > memory.taken.deliveries)
    return { state: 'went-on', unacked };
  const then = memory.taken?.onStan ?? memory.taken;
  const isEqual = then?.lastSent === lastSent && then.unacked === pendingCount && memory.taken?.unacked === unacked;
  return { state: isEqual ? 'equal' : 'different', unacked };
}
