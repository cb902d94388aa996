import { firstWhere } from '../find-event.js';
import { isForbidden } from '../jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StreamInfo } from '../jetstream-api.js';

/**
 * The sequence up to which a consumer needs no event; `undefined` if only a search of the stream can show it. Up to
 * nats-server 2.12, `ack_floor` is 0 until the consumer's first event is acked, wherever it has started.
 */
export function getAckFloor(consumer: ConsumerInfo): number | undefined {
  const { ack_floor: ackFloor, delivered, config } = consumer;
  if (ackFloor !== undefined && ackFloor.stream_seq > 0) return ackFloor.stream_seq;
  if (consumer.num_ack_pending === 0) return delivered.stream_seq;
  if (config.opt_start_seq !== undefined) return config.opt_start_seq - 1;
  return ['new', 'last', 'by_start_time'].includes(config.deliver_policy) ? undefined : 0;
}

/** Like `getAckFloor()`, but searches for the consumer's first event if needed. Rejects with a `JetStreamApiError`. */
export async function findAckFloor(
  api: JetStreamApi,
  stream: StreamInfo,
  subject: string,
  consumer: ConsumerInfo,
): Promise<number> {
  const known = getAckFloor(consumer);
  if (known !== undefined) return known;
  const { config, created, delivered, num_ack_pending: unacked } = consumer;
  const startMs = Date.parse(config.opt_start_time ?? created);
  const range = { stream: stream.config.name, subject, from: stream.state.first_seq, to: delivered.stream_seq };
  try {
    const next = await firstWhere(api, range, ({ storedAtMs }) => storedAtMs >= startMs);
    const first = config.deliver_policy === 'last' ? next - 1 : next;
    // A restart may have moved `created` past the unacked events.
    return Math.max(0, Math.min(first - 1, delivered.stream_seq - unacked));
  } catch (error) {
    if (isForbidden(error)) return 0;
    throw error;
  }
}
