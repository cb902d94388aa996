/*
 * The only reader of a consumer's `ack_floor`, which says nothing until the first ack. Before that it is either 0,
 * wherever the consumer has started (up to nats-server 2.12, and in later clusters), or the sequence before its start.
 */
import { firstWhere } from './find-event.js';
import { isForbidden } from './connection/jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StreamInfo } from './connection/jetstream-api.js';

/**
 * A lower bound: the consumer needs no event up to this sequence. It does not follow that the consumer has acked those
 * events, or that it needs the next one.
 */
export function getMinAckFloor(consumer: Pick<ConsumerInfo, 'ack_floor'> | undefined): number {
  return consumer?.ack_floor?.stream_seq ?? 0;
}

/** Whether a consumer is known to have no ack floor of its own yet. False does not prove an ack. */
export function awaitsFirstAck(consumer: ConsumerInfo): boolean {
  return getMinAckFloor(consumer) < (consumer.config.opt_start_seq ?? 1);
}

/** The sequence after which a consumer needs its next event; `undefined` if only a search of the stream can show it. */
export function getAckFloor(consumer: ConsumerInfo): number | undefined {
  const { delivered, config } = consumer;
  const reported = getMinAckFloor(consumer);
  if (reported > 0) return reported;
  if (consumer.num_ack_pending === 0) return delivered.stream_seq;
  if (config.opt_start_seq !== undefined) {
    const beforeStart = config.opt_start_seq - 1;
    // nats-server 2.10 starts a consumer earlier if its start is beyond the end, as it is after an empty disk.
    return beforeStart + consumer.num_ack_pending <= delivered.stream_seq ? beforeStart : undefined;
  }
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

/**
 * The sequence of the last event delivered to a consumer. nats-server 2.10 advances `delivered`, but not the ack floor,
 * past events that a full stream dropped before delivery.
 */
export function getLastDelivered(consumer: ConsumerInfo): number {
  const { delivered, num_ack_pending: unacked } = consumer;
  const reported = getMinAckFloor(consumer);
  return unacked === 0 && reported > 0 ? Math.min(delivered.stream_seq, reported) : delivered.stream_seq;
}

/** `undefined` if the server has seen no ack since its start. */
export function getLastAckTime(consumer: ConsumerInfo): string | undefined {
  return consumer.ack_floor?.last_active;
}
