import { nsPerMs } from '../../core/clock.js';
import type { Driver, DriverMessage, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import { readEvents, ReadError } from '../../drivers/shared/read-events.js';
import type { ReadTimeouts } from '../../drivers/shared/read-events.js';
import type { StartAt } from '../../core/options/subscription.js';

/** One message as the channel keeps it. */
export interface StoredMessage {
  /** Its own, also if a pattern was read. */
  readonly subject: string;
  readonly sequence: number;
  readonly storedAt: Date;
  /** The same, as exact as the server says it. */
  readonly timestampNs: number;
  readonly data: Buffer;
  /** See `core/payload/headers`. */
  readonly headerText: string;
}

export const readTimeouts = { emptyAfterMs: 1_000, stalledAfterMs: 30_000 } as const satisfies ReadTimeouts;

/** How many channels a command reads at the same time: one with a thousand of them must not wait for each in turn. */
export const readConcurrency = 32;

/** Which messages of a channel to read. Left out: all. */
export interface ChannelPart {
  readonly startAt?: StartAt;
  /** What is not wanted is not kept: a channel may hold more than the memory of this process. */
  readonly isWanted?: (message: StoredMessage) => boolean;
  readonly patience?: ReadTimeouts;
}

/**
 * Reads a channel up to what was its last message when reading began, and changes nothing on the server but that a channel
 * which did not exist does now.
 * @throws ReadError when the server falls silent, or is another one, before the last message has come
 */
export async function readChannel(
  driver: Driver,
  subject: string,
  { startAt = 'first', patience = readTimeouts, ...part }: ChannelPart = {},
): Promise<StoredMessage[]> {
  const last = await readLast(driver, subject, patience);
  if (last === undefined) return [];
  const sendsNone = (): ReadError => new ReadError(`"${subject}" has messages, but the server sends none of them`);
  return readMessages(driver, subject, {
    ...part,
    startAt,
    patience,
    isLast: ({ sequence }) => sequence >= last.sequence,
    // Since a later start there may be none.
    ...(startAt === 'first' && { whenEmpty: sendsNone }),
  });
}

/** The last message of a channel, if it has any. */
export async function readLast(
  driver: Driver,
  subject: string,
  patience?: ReadTimeouts,
): Promise<StoredMessage | undefined> {
  const [last] = await readMessages(driver, subject, { startAt: 'lastReceived', isLast: () => true, patience });
  return last;
}

interface Reading extends Omit<ChannelPart, 'patience'> {
  readonly startAt: StartAt;
  readonly isLast: (message: StoredMessage) => boolean;
  readonly patience?: ReadTimeouts | undefined;
  /** What is wrong if nothing comes. */
  readonly whenEmpty?: () => ReadError;
}

/** Reads messages from a place on until one is the last. */
export async function readMessages(
  driver: Driver,
  subject: string,
  { startAt, isLast, isWanted = () => true, patience = readTimeouts, whenEmpty }: Reading,
): Promise<StoredMessage[]> {
  const messages: StoredMessage[] = [];
  let reached = 0;
  let maxInFlight = minInFlight;
  // By a cast, since the compiler does not see that a callback changes it.
  for (let next = startAt as StartAt | undefined; next !== undefined;) {
    const { emptyAfterMs, stalledAfterMs } = patience;
    const size = new InFlightEstimator(maxInFlight);
    await readEvents(driver, {
      request: readRequest(subject, next, maxInFlight),
      patience: { stalledAfterMs, emptyAfterMs: reached === 0 ? emptyAfterMs : stalledAfterMs },
      take: (message) => {
        const stored = toStored(message);
        if (isWanted(stored)) messages.push(stored);
        reached = stored.sequence;
        next = isLast(stored) ? undefined : { sequence: reached + 1 };
        return next === undefined || size.shouldResubscribe(stored.data.length);
      },
      onSilence: () => {
        next = undefined;
        return reached === 0 ? whenEmpty?.() : stalled(subject, reached);
      },
    });
    maxInFlight = size.inFlight;
  }
  return messages;
}

/** The server ends a connection on which much more waits; a command reads several channels at a time. */
const bytesInFlight = 8 * 1_024 * 1_024;
const minInFlight = 8;
const inFlightLimit = 1_024;

/** How many events may be on their way, by the size of the last ones. STAN limits their number alone. */
class InFlightEstimator {
  private count = 0;
  private bytes = 0;

  constructor(private readonly maxInFlight: number) {}

  get inFlight(): number {
    const fitting = Math.floor((bytesInFlight * this.count) / Math.max(1, this.bytes));
    return Math.min(inFlightLimit, Math.max(minInFlight, fitting));
  }

  /** Counts an event; true if it is worth a new subscription to ask for more at a time, or for fewer. */
  shouldResubscribe(bytes: number): boolean {
    // Each look is at as many as were on their way.
    if (this.count === this.maxInFlight) this.count = this.bytes = 0;
    this.count += 1;
    this.bytes += bytes;
    if (this.count < this.maxInFlight) return false;
    return this.inFlight >= 4 * this.maxInFlight || this.inFlight <= this.maxInFlight / 4;
  }
}

/** What was sent in vain comes again after this time; acks go out at once, so no event needs longer. */
const ackWaitMs = 5_000;

/** A subscription that leaves nothing behind. */
export function readRequest(
  subject: string,
  startAt: StartAt,
  maxInFlight: number,
): Omit<DriverSubscriptionRequest, 'resumeAt'> {
  return { subject, startAt, maxInFlight, queueGroup: undefined, durableName: undefined, ackWaitMs, manualAck: false };
}

export function toStored({ subject, sequence, timestampNs, data, headerText }: DriverMessage): StoredMessage {
  return { subject, sequence, storedAt: new Date(timestampNs / nsPerMs), timestampNs, data, headerText };
}

function stalled(subject: string, sequence: number): ReadError {
  return new ReadError(`the server stopped answering after message ${sequence} of "${subject}"; try again`);
}
