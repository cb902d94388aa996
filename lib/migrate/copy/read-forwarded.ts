import type { CopiedStream } from '../endpoints/copied-stream.js';
import { forwardedSequence, readStream } from '../endpoints/read-stream.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';

/** Covers the time between the requests to the two servers, and clock adjustments. */
const marginMs = 60_000;

/** The forwarded events that a stream holds. */
export interface Forwarded {
  /** The first STAN sequence that was checked. */
  readonly from: number;
  readonly sequences: ReadonlySet<number>;
}

/**
 * Lists the forwarded events of an open stream, from the first one that STAN redelivers. A copier needs this after
 * being down for longer than JetStream's duplicate window.
 */
export async function readForwarded(
  jetstream: JetStreamEndpoint,
  stream: CopiedStream,
  { from, ageMs }: { readonly from: number; readonly ageMs: number },
): Promise<Forwarded> {
  const sequences = new Set<number>();
  const { ts: now } = await jetstream.request<{ readonly ts: string }>(`STREAM.INFO.${stream.name}`);
  // No event was forwarded before STAN stored it.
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
