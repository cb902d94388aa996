import { getControlSubject } from '../../core/options/service.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { Channelz, StanMonitoring } from '../../stan-monitoring/index.js';
import { isProbe } from '../../stan-monitoring/monitored-channels.js';
import type { Endpoints } from '../endpoints/endpoints.js';
import { isOwnClient } from '../endpoints/tool-names.js';
import { findConsumer, toConsumerRef, findCurrentBroker, toMoved } from './moved-consumer.js';
import type { DurablePosition, Reader, Service, Services } from './service.js';
import { listDurables } from './stan-durable.js';
import type { StanDurable } from './stan-durable.js';

const lookupConcurrency = 32;

/**
 * Lists the services on STAN with their migration state, and the non-durable subscribers. Read-only.
 * @throws StanError if a server cannot be queried
 */
export async function listServices({ stan, jetstream }: Endpoints): Promise<Services> {
  const { durables, readers } = await readSubscriptions(stan.monitoring);
  const positions = await inParallel(durables, lookupConcurrency, async (durable): Promise<DurablePosition> => {
    const target = toConsumerRef(durable);
    const consumer = await findConsumer(jetstream, target);
    const moved = consumer === undefined ? undefined : toMoved(consumer);
    const isMoving = moved?.stage === 'preparing' || moved?.stage === 'returning';
    const isMoved =
      moved?.stage === 'ready' && (await findCurrentBroker(jetstream, target, moved, durable)) === 'jetstream';
    return { ...durable, location: isMoved ? 'moved' : isMoving ? 'moving' : 'stan' };
  });
  const services = toServices(positions);
  // Each instance reads its control channel from the last event, so there is no position to lose.
  const controls = new Set(services.map(({ name }) => getControlSubject(name)));
  return { services, readers: readers.filter(({ channel }) => !controls.has(channel)) };
}

/** Lists the durable and the non-durable subscriptions on STAN. */
export async function readSubscriptions(
  monitoring: StanMonitoring,
): Promise<{ readonly durables: readonly StanDurable[]; readonly readers: readonly Reader[] }> {
  const durables: StanDurable[] = [];
  const readers: Reader[] = [];
  for await (const channel of monitoring.channels()) {
    durables.push(...listDurables(channel));
    readers.push(...listReaders(channel));
  }
  return { durables, readers };
}

function listReaders({ name, subscriptions = [] }: Channelz): Reader[] {
  return subscriptions
    .filter((row) => !row.is_durable && !isProbe(row) && !isOwnClient(row.client_id))
    .map(({ client_id: clientId, queue_name: queueName = '' }) => ({
      channel: name,
      clientId,
      queueGroup: queueName === '' ? undefined : queueName,
    }));
}

/** Groups durables by queue group, or by durable name and client id. */
function toServices(positions: readonly DurablePosition[]): Service[] {
  const services = Map.groupBy(positions, ({ queueGroup, durableName, clientId }) =>
    JSON.stringify(queueGroup === undefined ? [durableName, clientId] : [queueGroup]),
  );
  return [...services.values()].flatMap((all) => {
    const [first] = all;
    if (first === undefined) return [];
    return { name: first.queueGroup ?? first.durableName, clientId: first.clientId, positions: all };
  });
}
