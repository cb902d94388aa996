import { nsPerMs } from '../../core/util/clock.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { isForbidden } from '../../drivers/jetstream/connection/jetstream-api.js';
import { consumerMetadata } from '../../drivers/jetstream/reading/service-consumer.js';
import { listChannels } from '../endpoints/channel-state.js';
import { listStreams } from '../endpoints/copied-stream.js';
import { selectOwnCopies } from '../endpoints/copy-source.js';
import type { Endpoints } from '../endpoints/endpoints.js';
import { toConsumerRef, toMoved } from './moved-consumer.js';
import type { FoundConsumer } from './moved-consumer.js';
import type { StanDurable } from './stan-durable.js';

const lookupConcurrency = 8;

/**
 * Lists the durables of moved services that STAN no longer has, as after the restart of a memory store. An offline
 * stream or a missing permission to list does not stop the move of the durables that STAN has.
 */
export async function listLostDurables(
  { stan, jetstream }: Endpoints,
  onStan: readonly StanDurable[],
): Promise<StanDurable[]> {
  const known = new Set(onStan.map((durable) => toConsumerRef(durable).consumer));
  try {
    const { copies } = await listStreams(jetstream, { skipsOffline: true });
    const own = await selectOwnCopies(stan, await listChannels(stan), copies.values());
    const streams = own.filter(({ stage, consumerCount }) => stage !== 'finished' && consumerCount > 0);
    const lost = await inParallel(streams, lookupConcurrency, async ({ name, channel }) => {
      const consumers: FoundConsumer[] = [];
      for await (const { items } of jetstream.api.listConsumers(name)) consumers.push(...(items as FoundConsumer[]));
      return consumers.flatMap((consumer) => (known.has(consumer.name) ? [] : toLostDurable(channel, consumer)));
    });
    return lost.flat();
  } catch (error) {
    if (isForbidden(error)) return [];
    throw error;
  }
}

function toLostDurable(channel: string, consumer: FoundConsumer): StanDurable[] {
  const moved = toMoved(consumer);
  if (moved?.stage !== 'ready' && moved?.stage !== 'returning') return [];
  const { metadata = {} } = consumer.config;
  const queueGroup = metadata[consumerMetadata.group] || undefined;
  const clientId = queueGroup === undefined ? metadata[consumerMetadata.client] : undefined;
  const identity = { channel, durableName: metadata[consumerMetadata.durable] ?? '', queueGroup, clientId };
  const limits = { ackWaitMs: moved.memory.limits.ack_wait / nsPerMs, maxInFlight: 1 };
  return [{ ...identity, ...limits, lastSent: 0, pendingCount: 0, members: [], isLost: true }];
}
