import { bytesPerRequest } from '../../drivers/jetstream/connection/bytes-per-request.js';
import { messageIdName } from '../../drivers/jetstream/nats-headers.js';
import { AckSubject } from '../../drivers/jetstream/reading/jetstream-message.js';
import type { NatsMessage } from '../../drivers/jetstream/connection/vendor-internals.js';
import type { CopiedStream } from './copied-stream.js';
import type { JetStreamEndpoint } from './endpoints.js';

export interface StreamEvent {
  readonly sequence: number;
  /** The `Nats-Msg-Id` from the copier or the publisher; empty if there is none. */
  readonly id: string;
  readonly data: Uint8Array;
  readonly headers: NatsMessage['headers'];
}

/** The start position; `opt_start_time` is in ISO 8601. */
type Start =
  | { readonly deliver_policy: 'by_start_sequence'; readonly opt_start_seq: number }
  | { readonly deliver_policy: 'by_start_time'; readonly opt_start_time: string };

const batchSize = 512;
const replyTimeoutMs = 30_000;

/**
 * Reads a copied channel in batches, from `start` to the end, with an ephemeral consumer. A caller that stops early
 * must call `return()`, as `for await` does, to delete the consumer.
 */
export async function* readStream(
  jetstream: JetStreamEndpoint,
  { name: stream, channel }: CopiedStream,
  start: Start & { readonly headers_only?: boolean },
): AsyncGenerator<readonly StreamEvent[]> {
  const { api, connection } = jetstream;
  const { name: consumer } = await jetstream.request<{ readonly name: string }>(`CONSUMER.CREATE.${stream}`, {
    stream_name: stream,
    config: {
      ack_policy: 'none',
      inactive_threshold: 60e9,
      mem_storage: true,
      filter_subject: channel,
      ...start,
    },
  });
  try {
    for (;;) {
      const request = { batch: batchSize, max_bytes: bytesPerRequest(connection) };
      const batch: StreamEvent[] = [];
      for await (const [sequence, { data, headers }] of pullAvailable(
        jetstream,
        { stream, consumer },
        request,
        replyTimeoutMs,
      ))
        batch.push({ sequence, id: headers?.get(messageIdName) ?? '', data, headers });
      if (batch.length === 0) return;
      yield batch;
    }
  } finally {
    // If the connection is lost, the server removes the consumer after `inactive_threshold`.
    await api.deleteConsumer(stream, consumer).catch(() => undefined);
  }
}

/** Pulls up to `batch` events that a consumer has now, each with its stream sequence. */
export async function* pullAvailable(
  { api, connection }: JetStreamEndpoint,
  { stream, consumer }: { readonly stream: string; readonly consumer: string },
  request: { readonly batch: number; readonly max_bytes?: number; readonly group?: string },
  timeoutMs: number,
): AsyncGenerator<[sequence: number, message: NatsMessage]> {
  const messages = await connection.requestMany(
    api.nextSubject(stream, consumer),
    JSON.stringify({ ...request, no_wait: true }),
    { strategy: 'count', maxMessages: request.batch, maxWait: timeoutMs, noMux: true },
  );
  const ackSubject = new AckSubject();
  for await (const message of messages) {
    const bytes = Buffer.from(message.reply ?? '');
    // A status message ends the batch.
    if (!ackSubject.read(bytes, 0, bytes.length)) return;
    yield [ackSubject.sequence, message];
  }
}

/** Each restart of STAN's sequences gets its own id prefix, because the numbers repeat. */
const getIdPrefix = ({ channel, numbering: { restarts } }: Pick<CopiedStream, 'channel' | 'numbering'>): string =>
  `stan:${channel}:${restarts === 0 ? '' : `restart-${restarts}:`}`;

/** The `Nats-Msg-Id` by which JetStream deduplicates a forwarded event. */
export const forwardedId = (stream: Pick<CopiedStream, 'channel' | 'numbering'>, sequence: number): string =>
  getIdPrefix(stream) + String(sequence);

/** The STAN sequence of a forwarded event; `undefined` if the event was published directly to JetStream. */
export function forwardedSequence(
  stream: Pick<CopiedStream, 'channel' | 'numbering'>,
  { id }: Pick<StreamEvent, 'id'>,
): number | undefined {
  const start = getIdPrefix(stream);
  const number = id.startsWith(start) ? Number(id.slice(start.length)) : NaN;
  return Number.isInteger(number) ? number : undefined;
}
