import { isDoneWithin } from '../../core/util/clock.js';
import type { JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { CopiedStream } from '../endpoints/copied-stream.js';
import { getPrivateSubjects } from '../endpoints/private-subjects.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import { createNoReplyError, silenceMs } from './stream-writer.js';
import type { StreamWriter } from './stream-writer.js';

export interface GapTools {
  readonly jetstream: JetStreamEndpoint;
  readonly writer: StreamWriter;
  readonly signal: AbortSignal;
}

const writesAtOnce = 1_024;
const nothing = Buffer.alloc(0);

/**
 * Skips the sequences from `from` up to, but excluding, `to` by writing placeholders and purging them. Rejects with a
 * `JetStreamApiError`; partial progress is kept.
 */
export async function fillGap(
  { jetstream, writer, signal }: GapTools,
  stream: CopiedStream,
  { from, to }: { readonly from: number; readonly to: number },
): Promise<void> {
  const { gaps } = getPrivateSubjects(stream.channel, stream);
  for (let next = from; next < to && !signal.aborted; next += writesAtOnce) {
    const batch = Array.from({ length: Math.min(writesAtOnce, to - next) }, (_, index) => next + index);
    const written = Promise.all(batch.map((sequence) => write(writer, gaps, sequence)));
    if (!(await isDoneWithin(silenceMs, written))) throw createNoReplyError();
    await written;
  }
  await jetstream.api.purgeStream(stream.name, { filter: gaps });
}

function write(writer: StreamWriter, subject: string, sequence: number): Promise<void> {
  const headers = `NATS/1.0\r\nNats-Expected-Last-Sequence: ${sequence - 1}\r\n\r\n`;
  return new Promise((resolve, reject) => {
    const settle = (error: JetStreamApiError | undefined): void => (error === undefined ? resolve() : reject(error));
    writer.write(subject, headers, nothing, settle);
  });
}
