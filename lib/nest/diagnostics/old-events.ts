import { isDoneWithin, nsPerMs } from '../../core/clock.js';
import type { Driver, DriverMessage } from '../../core/driver/driver.js';

/** How long the server may take to send the first and the last event of a channel. */
const readTimeoutMs = 5_000;

/** Which subscription has got its first event. */
export interface NewReader {
  readonly subject: string;
  readonly service: string;
  /** When it subscribed, by the wall clock. */
  readonly since: number;
}

/**
 * Says so if a service handles all that a channel holds, as at its first start, and after it was renamed. Resolves with
 * undefined if the event is not the first of the channel, or has come since the start.
 */
export async function findOldEvents(
  driver: Driver,
  { subject, service, since }: NewReader,
  { sequence, timestampNs, redeliveryCount }: Pick<DriverMessage, 'sequence' | 'timestampNs' | 'redeliveryCount'>,
): Promise<string | undefined> {
  if (redeliveryCount > 0 || timestampNs / nsPerMs >= since) return undefined;
  const first = await readOne(driver, subject, 'first');
  if (first?.sequence !== sequence) return undefined;
  const last = (await readOne(driver, subject, 'lastReceived'))?.sequence ?? sequence;
  if (last === sequence) return undefined;
  const { isShared, events = last - sequence + 1 } = (await driver.channels?.channel(subject, () => undefined)) ?? {};
  // A stream counts the events of all its subjects together.
  const stored = isShared === true ? 'the oldest is' : `${events} are stored, the oldest`;
  const from = new Date(timestampNs / nsPerMs).toISOString();
  return (
    `"${service}" handles "${subject}" from its first event on: ${stored} of ${from}. If the ` +
    'service had another name before, stop it, and set the old queueGroup and durableName in subscription'
  );
}

/** Reads without a trace: no durable, nothing acked for the service. */
async function readOne(
  driver: Driver,
  subject: string,
  startAt: 'first' | 'lastReceived',
): Promise<DriverMessage | undefined> {
  let found: DriverMessage | undefined;
  let onArrival: () => void = () => undefined;
  const arrived = new Promise<void>((resolve) => (onArrival = resolve));
  const subscription = await driver.subscribe(
    {
      subject,
      queueGroup: undefined,
      durableName: undefined,
      startAt,
      ackWaitMs: 30_000,
      maxInFlight: 1,
      manualAck: true,
      resumeAt: () => startAt,
    },
    (message) => {
      found ??= message;
      onArrival();
    },
  );
  await isDoneWithin(readTimeoutMs, arrived);
  await subscription.close();
  return found;
}
