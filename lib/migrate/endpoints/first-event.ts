import type { Driver, DriverMessage } from '../../core/driver/driver.js';
import type { StartAt } from '../../core/options/subscription.js';
import { decodeHeaders, unlessMissing } from '../../drivers/jetstream/jetstream-api.js';
import { timestampName } from '../../drivers/jetstream/nats-headers.js';
import { readEvents } from '../../drivers/shared/read-events.js';
import type { CopiedStream } from './copied-stream.js';
import type { JetStreamEndpoint } from './endpoints.js';

/** STAN does not signal that there are no events, so a timeout has to. */
const silenceMs = 1_000;

/**
 * Reads the STAN timestamp of a copied event in nanoseconds; `undefined` if the event or its timestamp header is
 * missing.
 */
export async function readTimestamp(
  jetstream: JetStreamEndpoint,
  { name }: CopiedStream,
  sequence: number,
): Promise<number | undefined> {
  // An empty channel is at sequence 0, which the server rejects.
  if (sequence < 1) return undefined;
  const event = await unlessMissing(jetstream.api.getEvent(name, { seq: sequence }));
  const found =
    event === undefined ? undefined : new RegExp(`^${timestampName}: (\\d+)`, 'm').exec(decodeHeaders(event))?.[1];
  return found === undefined ? undefined : Number(found);
}

/** Reads the first matching STAN event from `startAt`, if there is one. */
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
