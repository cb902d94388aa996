import type { Driver, DriverMessage } from '../../core/driver/driver.js';
import type { StartAt } from '../../core/options/subscription.js';
import { decodeHeaders, unlessMissing } from '../../drivers/jetstream/jetstream-api.js';
import type { StoredEvent } from '../../drivers/jetstream/jetstream-api.js';
import { readEvents } from '../../drivers/shared/read-events.js';
import type { CopiedStream } from './copied-stream.js';
import type { JetStreamEndpoint } from './endpoints.js';

/** When STAN has stored an event, in nanoseconds since 1970: JetStream's own time stamp is that of the copy. */
export const timestampName = 'Stan-Timestamp';

/** STAN has no word for "nothing there". */
const silenceMs = 1_000;

/**
 * When STAN had stored a copied event, in nanoseconds; `undefined` if the stream does not have it, or it had no room for the
 * time.
 */
export async function readTimestamp(
  jetstream: JetStreamEndpoint,
  { name }: CopiedStream,
  sequence: number,
): Promise<number | undefined> {
  // An empty channel has come to the number 0, which the server refuses.
  if (sequence < 1) return undefined;
  const event = await unlessMissing(jetstream.request<StoredEvent>(`STREAM.MSG.GET.${name}`, { seq: sequence }));
  const found =
    event === undefined ? undefined : new RegExp(`^${timestampName}: (\\d+)`, 'm').exec(decodeHeaders(event))?.[1];
  return found === undefined ? undefined : Number(found);
}

/** The first event of STAN from a place on that is meant, if there is one now. */
export async function readFirst(
  driver: Driver,
  subject: string,
  startAt: StartAt,
  isSelected: (event: DriverMessage) => boolean = () => true,
): Promise<DriverMessage | undefined> {
  let found: DriverMessage | undefined;
  await readEvents(driver, {
    request: {
      subject,
      startAt,
      queueGroup: undefined,
      durableName: undefined,
      ackWaitMs: 5_000,
      maxInFlight: 1,
      manualAck: false,
    },
    patience: { emptyAfterMs: silenceMs, stalledAfterMs: silenceMs },
    take: (event) => {
      if (isSelected(event)) found = event;
      return found !== undefined;
    },
    onSilence: () => undefined,
  });
  return found;
}
