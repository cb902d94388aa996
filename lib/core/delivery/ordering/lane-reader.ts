import type { DriverMessage } from '../../driver/driver.js';
import { UnusableKeyError } from '../../errors/delivery.js';
import { describeValue, ignoreRejection, errorText } from '../../errors/describe.js';
import { maxKeyLength } from '../../options/exactly-once.js';
import { DecodedEvent } from '../../payload/decoder.js';
import { realTimeOf } from '../../util/clock.js';
import type { Clock } from '../../util/clock.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * Decodes deliveries on arrival, because the lane key is in the payload. Forwards them in arrival order even if an
 * asynchronous deserializer finishes out of order. A delivery that takes longer than its ack wait stops blocking the
 * others.
 */
export class LaneReader {
  /** The events that are being decoded or wait for earlier ones, in the order of their arrival. */
  private readonly readings = new Map<TrackedEvent, Reading>();
  /** The results of decoding, until a run takes them. */
  private readonly kept = new Map<TrackedEvent, { readonly read: ReadDelivery; readonly bytes: number }>();
  private keptBytes = 0;
  private blocking: { readonly reading: Reading; readonly cancel: () => void } | undefined;

  constructor(
    private readonly setup: LaneReaderSetup,
    private readonly enter: (arrival: Arrival, lane: string | undefined) => void,
  ) {}

  /** The events whose asynchronous deserializer is running. */
  listDecoding(): Reading[] {
    return [...this.readings.values()].filter(({ isDecoded }) => !isDecoded);
  }

  arrive(arrival: Arrival): void {
    const { event } = arrival;
    const read = this.read(event.message);
    if (!(read instanceof Promise) && this.readings.size === 0) {
      this.keep(event, read);
      this.enter(arrival, read.lane);
      return;
    }
    const sinceMs = realTimeOf(this.setup.clock).nowMs();
    const reading: Reading = { ...arrival, sinceMs, isDecoded: false, lane: undefined, isSkipped: false };
    this.readings.set(event, reading);
    const finish = (result: ReadDelivery): void => {
      if (this.readings.get(event) !== reading) return;
      this.keep(event, result);
      reading.isDecoded = true;
      reading.lane = result.lane;
      this.flush();
    };
    if (read instanceof Promise) {
      void read.then(finish);
      this.flush();
    } else finish(read);
  }

  /** The data for a run: as decoded on arrival if it was kept, or else decoded again. Throws if decoding failed. */
  getData(event: TrackedEvent): unknown {
    const read = this.release(event);
    if (read === undefined) return this.setup.decode(event.message);
    if (read.isRead) return read.decoded;
    throw read.error;
  }

  /** Drops an event that has left. */
  forget(event: TrackedEvent): void {
    this.release(event);
    if (this.readings.size > 0 && this.readings.delete(event)) this.flush();
  }

  clear(): void {
    this.readings.clear();
    this.kept.clear();
    this.keptBytes = 0;
    this.flush();
  }

  /** An error is always kept, since decoding again would not repeat one of the key function. */
  private keep(event: TrackedEvent, read: ReadDelivery): void {
    this.release(event);
    if (read.isRead && this.keptBytes >= maxKeptBytes) return;
    const bytes = event.message.data.length;
    this.kept.set(event, { read, bytes });
    this.keptBytes += bytes;
  }

  private release(event: TrackedEvent): ReadDelivery | undefined {
    const kept = this.kept.get(event);
    if (kept === undefined) return undefined;
    this.kept.delete(event);
    this.keptBytes -= kept.bytes;
    return kept.read;
  }

  /** Forwards the decoded events, up to the first one that still blocks the others. */
  private flush(): void {
    for (const reading of this.readings.values()) {
      if (reading.isDecoded) {
        this.readings.delete(reading.event);
        this.enter(reading, reading.lane);
      } else if (!reading.isSkipped) {
        this.waitFor(reading);
        return;
      }
    }
    this.waitFor(undefined);
  }

  private waitFor(reading: Reading | undefined): void {
    if (this.blocking?.reading === reading) return;
    this.blocking?.cancel();
    this.blocking = undefined;
    if (reading === undefined) return;
    this.blocking = {
      reading,
      cancel: this.setup.clock.after(this.setup.ackWaitMs, () => {
        reading.isSkipped = true;
        this.flush();
      }),
    };
  }

  /** Never rejects. */
  private read(message: DriverMessage): ReadDelivery | Promise<ReadDelivery> {
    try {
      const decoded = this.setup.decode(message);
      if (decoded instanceof Promise) return decoded.then((value) => this.toRead(message, value), toUnread);
      return this.toRead(message, decoded);
    } catch (error) {
      return toUnread(error);
    }
  }

  private toRead(message: DriverMessage, decoded: unknown): ReadDelivery {
    try {
      const data: unknown = decoded instanceof DecodedEvent ? decoded.data : decoded;
      return { lane: getLaneKey(this.setup, data, message), isRead: true, decoded };
    } catch (error) {
      return toUnread(error);
    }
  }
}

/** Limits the payloads that stay decoded while they wait, since decoded JSON can take 30 times its size. */
const maxKeptBytes = 1_000_000;

/** A delivery that has not entered its lane yet. */
export interface Arrival {
  readonly event: TrackedEvent;
  /** The earliest time for its start, by the delivery clock. */
  readonly notBeforeMs: number;
}

/** The decoded data of a delivery, or why decoding failed; and its lane, if it has one. */
type ReadDelivery =
  | { readonly lane: string | undefined; readonly isRead: true; readonly decoded: unknown }
  | { readonly lane: undefined; readonly isRead: false; readonly error: unknown };

export interface LaneReaderSetup {
  readonly lane: (data: never) => unknown;
  /** The name of `lane` in errors, if it comes from another option. */
  readonly option?: string;
  readonly decode: (message: DriverMessage) => unknown;
  readonly clock: Clock;
  readonly ackWaitMs: number;
}

/** A delivery that is being decoded, or waits for earlier deliveries to be decoded. */
interface Reading extends Arrival {
  /** When decoding began, in real time. */
  readonly sinceMs: number;
  isDecoded: boolean;
  lane: string | undefined;
  isSkipped: boolean;
}

function toUnread(error: unknown): ReadDelivery {
  ignoreRejection(error);
  return { lane: undefined, isRead: false, error };
}

function getLaneKey({ lane, option }: LaneReaderSetup, data: unknown, message: DriverMessage): string | undefined {
  const expected = `${keyExpected}, or null or undefined for no ${option === undefined ? 'lane' : 'key'}`;
  const rule = { option: option ?? 'lane', expected };
  const key = callWithPayload(lane, data, message, rule);
  return key === undefined || key === null ? undefined : toKey(key, message, rule);
}

/** Identifies the message in key errors. */
type KeyedMessage = Pick<DriverMessage, 'subject' | 'sequence'>;

/** The option that a value comes from, and what is expected of it. */
interface KeyRule {
  readonly option: string;
  readonly expected: string;
}

/** Describes a valid key, for error messages. */
export const keyExpected = `a safe integer, a bigint, or a string of 1 to ${maxKeyLength} characters in well-formed Unicode without NUL`;

const loneSurrogate = /\p{Surrogate}/u;

/**
 * Converts what an option's function has returned to a key. 42, 42n and "42" are the same key. A number above the safe
 * range is rejected, since different ids may have been rounded to it.
 * @throws UnusableKeyError (STAN_UNUSABLE_KEY)
 */
export function toKey(value: unknown, message: KeyedMessage, rule: KeyRule): string {
  const key = typeof value === 'bigint' || Number.isSafeInteger(value) ? String(value) : value;
  if (isKey(key)) return key;
  throw unusableKey(message, rule, value);
}

/**
 * Postgres cannot store a NUL character, and it would store each half of a
 * surrogate pair as the same replacement character.
 */
function isKey(value: unknown): value is string {
  if (typeof value !== 'string' || value === '' || value.length > maxKeyLength) return false;
  return !value.includes('\0') && !loneSurrogate.test(value);
}

/**
 * Calls a user-supplied option function with a payload.
 * @throws UnusableKeyError (STAN_UNUSABLE_KEY) if the function throws
 */
export function callWithPayload(
  from: (data: never) => unknown,
  data: unknown,
  message: KeyedMessage,
  rule: KeyRule,
): unknown {
  try {
    return from(data as never);
  } catch (cause) {
    const received = `a throw of ${errorText(cause)}`;
    throw new UnusableKeyError(message.subject, message.sequence, rule.option, rule.expected, received, { cause });
  }
}

export function unusableKey(
  { subject, sequence }: KeyedMessage,
  { option, expected }: KeyRule,
  value: unknown,
): UnusableKeyError {
  return new UnusableKeyError(subject, sequence, option, expected, describeValue(value));
}
