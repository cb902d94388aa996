import type { Driver } from '../../core/driver/driver.js';
import type { CopiedStream } from '../endpoints/copied-stream.js';
import { readFirst, readTimestamp } from '../endpoints/first-event.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import type { StanClock } from '../endpoints/stan-clock.js';

/** Covers the time between the requests. */
const marginMs = 1_000;

interface Sources {
  readonly jetstream: JetStreamEndpoint;
  readonly driver: Driver;
  readonly clock: StanClock;
}

/**
 * Detects that STAN has lost copied events and restarted its sequences at 1, because of a memory store or an empty
 * disk.
 * @param last - the STAN sequence of the last copied event
 * @returns the sequence of the first event since the restart; `undefined` if there was no restart
 */
export async function findRestart(
  { jetstream, driver, clock }: Sources,
  stream: CopiedStream,
  last: number,
): Promise<number | undefined> {
  const timestampNs = await readTimestamp(jetstream, stream, stream.numbering.toStream(last));
  if (timestampNs === undefined) {
    // The event has expired or has no timestamp header, so only a lower last sequence reveals a restart.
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
