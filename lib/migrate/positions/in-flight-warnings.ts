import type { AccountInfo } from '../../drivers/jetstream/connection/jetstream-types.js';
import { parseAckPendingLimit } from '../../drivers/jetstream/reading/jetstream-consumer.js';
import { isForbidden, isMissing } from '../../drivers/jetstream/connection/jetstream-api.js';
import { serviceConsumer } from '../../drivers/jetstream/reading/service-consumer.js';
import type { Service } from './service.js';
import type { ChannelState } from '../endpoints/channel-state.js';
import type { CopiedStream } from '../endpoints/copied-stream.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import { getUsage } from '../preflight/account.js';

interface PlannedServices {
  readonly services: readonly Service[];
  readonly channels: readonly ChannelState[];
  readonly replicas: number | undefined;
}

/**
 * Warns about services whose `maxInFlight` exceeds JetStream's limit on `max_ack_pending`. Queue groups are exempt,
 * because each member enforces its own limit.
 */
export async function inFlightWarnings(
  jetstream: JetStreamEndpoint,
  { services, channels, replicas = 1 }: PlannedServices,
): Promise<string[]> {
  const wanted = services.flatMap(({ name, clientId, positions }) => {
    const left = positions.filter(({ location, queueGroup }) => location !== 'moved' && queueGroup === undefined);
    return left.length === 0 ? [] : [{ name, clientId, count: Math.max(...left.map((one) => one.maxInFlight)) }];
  });
  if (wanted.length === 0) return [];
  const max = Math.max(...wanted.map(({ count }) => count));
  const stream = channels.find((channel) => channel.stream !== undefined)?.stream;
  const allowed = Math.min(
    await readAccountLimit(jetstream, replicas),
    stream === undefined ? Infinity : await probeServerLimit(jetstream, stream, max),
  );
  return wanted
    .filter(({ count }) => count > allowed)
    .map(
      ({ name, clientId = '', count }) =>
        `${name} of ${clientId} gets up to ${count} events at a time from STAN, and will get ${allowed} from JetStream: it ` +
        'loses no events, but may handle them more slowly; raise max_ack_pending if it needs more',
    );
}

async function readAccountLimit(jetstream: JetStreamEndpoint, replicas: number): Promise<number> {
  const limit = getUsage(await jetstream.request<AccountInfo>('INFO'), replicas)?.limits.max_ack_pending ?? 0;
  return limit > 0 ? limit : Infinity;
}

/**
 * The server reveals its limit only in an error. This updates a consumer that does not exist, so it changes nothing.
 */
async function probeServerLimit(
  { api }: JetStreamEndpoint,
  { name, channel }: CopiedStream,
  max: number,
): Promise<number> {
  const consumer = 'nestjs-stan-migrate-look';
  const identity = { clientId: consumer, subject: channel, queueGroup: undefined, durableName: consumer };
  const config = serviceConsumer(consumer, identity, { ack_wait: 30_000_000_000, max_ack_pending: max });
  try {
    await api.putConsumer(name, { ...config, deliver_policy: 'all' }, 'update');
  } catch (error) {
    const limit = parseAckPendingLimit(error);
    if (limit !== undefined) return limit;
    if (!isMissing(error) && !isForbidden(error)) throw error;
  }
  return Infinity;
}
