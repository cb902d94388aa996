import type { Driver, DriverMessage } from '../../core/driver/driver.js';
import type { StartAt } from '../../core/options/subscription.js';
import { nsPerMs } from '../../core/util/clock.js';
import { ReadError, readEvents, readRequest } from '../../drivers/shared/read-events.js';
import type { ReadTimeouts } from '../../drivers/shared/read-events.js';

/** A message as it is stored in a channel. */
export interface StoredMessage {
  /** The concrete subject, even if a wildcard was read. */
  readonly subject: string;
  readonly sequence: number;
  readonly storedAt: Date;
  /** `storedAt` with the server's full precision. */
  readonly timestampNs: number;
  readonly data: Buffer;
  /** See `core/payload/headers`. */
  readonly headerText: string;
}

export const readTimeouts = { emptyAfterMs: 1_000, stalledAfterMs: 30_000 } as const satisfies ReadTimeouts;

/** How many channels a command reads concurrently. A server may have thousands. */
export const readConcurrency = 32;

/** Which messages of a channel to read; all by default. */
export interface ChannelPart {
  readonly startAt?: StartAt;
  /** Other messages are discarded as they arrive, since a channel may not fit in memory. */
  readonly isWanted?: (message: StoredMessage) => boolean;
  /** Stops after the first message for which it returns true. */
  readonly isEnough?: (message: StoredMessage) => boolean;
  readonly patience?: ReadTimeouts;
}

/**
 * Reads a channel up to the message that was last when reading began. The only side effect is that STAN creates a
 * missing channel.
 * @throws ReadError if the server stops responding, or is replaced, before the last message arrives
 */
export async function readChannel(
  driver: Driver,
  subject: string,
  { startAt = 'first', patience = readTimeouts, isEnough = () => false, ...part }: ChannelPart = {},
): Promise<StoredMessage[]> {
  const last = await readLast(driver, subject, patience);
  if (last === undefined) return [];
  const sendsNone = (): ReadError => new ReadError(`"${subject}" has messages, but the server sends none of them`);
  return readMessages(driver, subject, {
    ...part,
    startAt,
    patience,
    isLast: (message) => message.sequence >= last.sequence || isEnough(message),
    // With a later start position an empty result is legitimate.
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

/** The first message from a sequence on, which must exist. */
export async function readFirst(driver: Driver, subject: string, sequence: number): Promise<StoredMessage | undefined> {
  const [first] = await readMessages(driver, subject, { startAt: { sequence }, isLast: () => true });
  return first;
}

interface Reading {
  readonly startAt: StartAt;
  readonly isLast: (message: StoredMessage) => boolean;
  readonly patience?: ReadTimeouts | undefined;
  /** The error to throw if no message arrives. */
  readonly whenEmpty?: () => ReadError;
  /** The messages to read, if they are known. Saves the subscription that samples their size. */
  readonly expected?: { readonly count: number; readonly bytes: number } | undefined;
}

interface Scan extends Reading {
  readonly onMessage: (message: StoredMessage) => void;
}

/** Returns the wanted messages from `startAt` until `isLast` returns true. */
export async function readMessages(
  driver: Driver,
  subject: string,
  { isWanted = () => true, ...reading }: Reading & Pick<ChannelPart, 'isWanted'>,
): Promise<StoredMessage[]> {
  const messages: StoredMessage[] = [];
  await scanMessages(driver, subject, {
    ...reading,
    onMessage: (message) => {
      if (isWanted(message)) messages.push(message);
    },
  });
  return messages;
}

/** Passes each message from `startAt` to `onMessage`, and then to `isLast`, until that returns true. */
export async function scanMessages(
  driver: Driver,
  subject: string,
  { startAt, onMessage, isLast, patience = readTimeouts, whenEmpty, expected }: Scan,
): Promise<void> {
  let reached = 0;
  let maxInFlight = expected === undefined ? minInFlight : fitInFlight(expected.count, expected.bytes, expected.count);
  // The cast is needed because the compiler does not see the callback assign `next`.
  for (let next = startAt as StartAt | undefined; next !== undefined;) {
    const { emptyAfterMs, stalledAfterMs } = patience;
    const size = new InFlightEstimator(maxInFlight);
    await readEvents(driver, {
      request: readRequest(subject, next, maxInFlight),
      patience: { stalledAfterMs, emptyAfterMs: reached === 0 ? emptyAfterMs : stalledAfterMs },
      take: (message) => {
        const stored = toStored(message);
        onMessage(stored);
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
}

/** The server disconnects a slow consumer with much more pending, and a command reads several channels at once. */
const bytesInFlight = 8 * 1_024 * 1_024;
const minInFlight = 8;
const inFlightLimit = 1_024;

/** How many messages may be in flight, if `count` of them have this many bytes. */
function fitInFlight(count: number, bytes: number, max = Infinity): number {
  const fitting = Math.floor((bytesInFlight * count) / Math.max(1, bytes));
  return Math.max(minInFlight, Math.min(inFlightLimit, max, fitting));
}

/** Derives `maxInFlight` from the size of recent events, since STAN limits only their count. */
class InFlightEstimator {
  private count = 0;
  private bytes = 0;

  constructor(private readonly maxInFlight: number) {}

  get inFlight(): number {
    return fitInFlight(this.count, this.bytes);
  }

  /** Records an event; true if a different `maxInFlight` is worth a new subscription. */
  shouldResubscribe(bytes: number): boolean {
    // Each sample covers one full window.
    if (this.count === this.maxInFlight) this.count = this.bytes = 0;
    this.count += 1;
    this.bytes += bytes;
    if (this.count < this.maxInFlight) return false;
    return this.inFlight >= 4 * this.maxInFlight || this.inFlight <= this.maxInFlight / 4;
  }
}

export function toStored({ subject, sequence, timestampNs, data, headerText }: DriverMessage): StoredMessage {
  return { subject, sequence, storedAt: new Date(timestampNs / nsPerMs), timestampNs, data, headerText };
}

function stalled(subject: string, sequence: number): ReadError {
  return new ReadError(`the server stopped responding after message ${sequence} of "${subject}"; try again`);
}
