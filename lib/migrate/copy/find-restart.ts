import type { Driver } from '../../core/driver/driver.js';
import type { CopiedStream } from '../endpoints/copied-stream.js';
import { readFirst, readTimestamp } from '../endpoints/first-event.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import type { StanClock } from '../endpoints/stan-clock.js';

/** Covers what passes between the questions. */
const marginMs = 1_000;

interface Sources {
  readonly jetstream: JetStreamEndpoint;
  readonly driver: Driver;
  readonly clock: StanClock;
}

/**
 * Whether STAN has lost events that were copied, and begins with 1 again: it kept them in memory, or was started with an empty disk.
 * Then the numbers of new events are those of old ones.
 * @param last - the last event that was copied, by its sequence on STAN
 * @returns the first event since then, by its sequence; `undefined` if STAN still is the one that was copied
 */
export async function findRestart(
  { jetstream, driver, clock }: Sources,
  stream: CopiedStream,
  last: number,
): Promise<number | undefined> {
  const timestampNs = await readTimestamp(jetstream, stream, stream.numbering.toStream(last));
  if (timestampNs === undefined) {
    // It has expired, or had no room for the time: then only a lower number tells.
    const highest = await readFirst(driver, stream.channel, 'lastReceived');
    if (highest === undefined || highest.sequence >= last) return undefined;
    return (await readFirst(driver, stream.channel, 'first'))?.sequence;
  }
  const same = await readFirst(driver, stream.channel, { sequence: last });
  if (same?.timestampNs === timestampNs || (same !== undefined && same.sequence > last)) return undefined;
  const newest = await readFirst(driver, stream.channel, 'lastReceived');
  if (newest === undefined || (same === undefined && newest.sequence >= last)) return undefined;
  const agoMs = Math.ceil(clock.getAgeMs({ timestampNs }) + marginMs);
  const next = await readFirst(driver, stream.channel, { agoMs }, (event) => event.timestampNs > timestampNs);
  return next?.sequence ?? newest.sequence + 1;
}
