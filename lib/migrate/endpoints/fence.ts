import { setTimeout as pause } from 'node:timers/promises';
import { errorCodes } from '../../drivers/jetstream/connection/error-codes.js';
import { JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import { rawHeaders } from '../../drivers/jetstream/connection/vendor-internals.js';
import type { PubAck } from '../../drivers/jetstream/streams/ack-source.js';
import { findCopiedStream } from './copied-stream.js';
import type { CopiedStream } from './copied-stream.js';
import type { JetStreamEndpoint } from './endpoints.js';

/** No stream reaches this sequence, so a write that expects it is rejected with the actual last sequence. */
const impossibleSequence = Number.MAX_SAFE_INTEGER;

/**
 * Returns the last sequence after all of the copier's in-flight writes are stored or rejected. The fence write takes
 * the same path, so its reply comes after theirs.
 */
export async function readLastSequenceAfterFence(
  jetstream: JetStreamEndpoint,
  { channel }: CopiedStream,
  fence: string,
): Promise<number> {
  for (;;) {
    const last = await requestLastSequence(jetstream, fence);
    for (let attempt = 0; attempt < 20; attempt += 1) {
      const stream = await findCopiedStream(jetstream, channel);
      if (last !== undefined && stream?.lastSequence === last) return last;
      // Replicas store the events a moment later.
      await pause(25);
    }
  }
}

async function requestLastSequence({ connection }: JetStreamEndpoint, fence: string): Promise<number | undefined> {
  const headers = rawHeaders(`NATS/1.0\r\nNats-Expected-Last-Sequence: ${impossibleSequence}\r\n\r\n`);
  const reply = await connection.request(fence, '', { headers, timeout: 2_000 }).catch(() => undefined);
  const { error } = reply?.json<PubAck>() ?? {};
  if (error === undefined) return undefined;
  if (error.err_code === errorCodes.wrongLastSequence) return Number(/\d+$/.exec(error.description ?? '')?.[0]);
  throw new JetStreamApiError(error.description ?? 'refused', 500, error.err_code);
}
