import type { CopiedStream } from '../endpoints/copied-stream.js';
import { forwardedSequence, readStream } from '../endpoints/read-stream.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';

/** For what passes between the questions to the two servers, and for clocks that were set meanwhile. */
const marginMs = 60_000;

/** What a stream holds of the events that were forwarded. */
export interface Forwarded {
  /** The first that was looked for, by its sequence on STAN. */
  readonly from: number;
  readonly sequences: ReadonlySet<number>;
}

/**
 * The events of an open stream that were forwarded, beginning with the first one that STAN sends again. JetStream recognizes
 * a repeated event within its duplicate window; a copier that was away for longer looks here.
 */
export async function readForwarded(
  jetstream: JetStreamEndpoint,
  stream: CopiedStream,
  { from, ageMs }: { readonly from: number; readonly ageMs: number },
): Promise<Forwarded> {
  const sequences = new Set<number>();
  const { ts: now } = await jetstream.request<{ readonly ts: string }>(`STREAM.INFO.${stream.name}`);
  // None was forwarded before STAN had it.
  const time = new Date(Date.parse(now) - ageMs - marginMs).toISOString();
  const start = { deliver_policy: 'by_start_time', opt_start_time: time, headers_only: true } as const;
  for await (const batch of readStream(jetstream, stream, start)) {
    for (const event of batch) {
      const sequence = forwardedSequence(stream, event);
      if (sequence !== undefined && sequence >= from) sequences.add(sequence);
    }
  }
  return { from, sequences };
}
