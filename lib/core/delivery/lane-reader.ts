import { realTimeOf } from '../clock.js';
import type { Clock } from '../clock.js';
import type { DriverMessage } from '../driver/driver.js';
import { describeValue, ignoreRejection, errorText } from '../errors/describe.js';
import { UnusableKeyError } from '../errors/delivery.js';
import { maxKeyLength } from '../options/exactly-once.js';
import { DecodedEvent } from '../payload/codec.js';
import type { Delivery } from './delivery.js';

/**
 * Decodes deliveries on arrival, because the lane key is in the payload. Forwards them in arrival order even if an
 * asynchronous deserializer finishes out of order. A delivery that takes longer than its ack wait stops blocking the
 * others.
 */
export class LaneReader {
  private readonly started = new Map<Delivery, number>();
  private first: Reading | undefined;
  private last: Reading | undefined;
  private cancelTimeout: (() => void) | undefined;

  constructor(
    private readonly setup: LaneReaderSetup,
    private readonly enter: (arrival: Arrival, read: ReadDelivery) => void,
  ) {}

  /** The events whose asynchronous deserializer is running, each with its start in real time. */
  get decoding(): ReadonlyMap<Delivery, number> {
    return this.started;
  }

  arrive(arrival: Arrival): void {
    const read = this.read(arrival.delivery.message);
    if (read instanceof Promise) this.enterOnceRead(arrival, read);
    else if (this.first === undefined) this.enter(arrival, read);
    else this.push({ arrival, read, isSkipped: false, next: undefined });
  }

  /** The number of deliveries not yet forwarded. */
  count(): number {
    let count = 0;
    for (let each = this.first; each !== undefined; each = each.next) count += 1;
    return count;
  }

  /** Drops all deliveries that are being read. */
  clear(): void {
    this.first = undefined;
    this.last = undefined;
    this.started.clear();
    this.cancelTimeout?.();
  }

  private enterOnceRead(arrival: Arrival, read: Promise<ReadDelivery>): void {
    const reading: Reading = { arrival, read: undefined, isSkipped: false, next: undefined };
    this.push(reading);
    const { delivery } = arrival;
    this.started.set(delivery, realTimeOf(this.setup.clock).nowMs());
    void read.then((result) => {
      this.started.delete(delivery);
      reading.read = result;
      if (reading.isSkipped) this.enter(arrival, result);
      else this.flush();
    });
  }

  private push(reading: Reading): void {
    if (this.last === undefined) this.first = reading;
    else this.last.next = reading;
    this.last = reading;
    if (this.first === reading) this.startHeadTimeout();
  }

  private flush(): void {
    for (let { first } = this; first?.read !== undefined; { first } = this) {
      this.shift();
      this.enter(first.arrival, first.read);
    }
  }

  private shift(): void {
    this.first = this.first?.next;
    if (this.first === undefined) this.last = undefined;
    this.startHeadTimeout();
  }

  private startHeadTimeout(): void {
    this.cancelTimeout?.();
    const { first } = this;
    if (first === undefined || first.read !== undefined) return;
    this.cancelTimeout = this.setup.clock.after(this.setup.ackWaitMs, () => {
      first.isSkipped = true;
      this.shift();
      this.flush();
    });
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
      return { lane: getLaneKey(this.setup.lane, data, message), isRead: true, decoded };
    } catch (error) {
      return toUnread(error);
    }
  }
}

/** A delivery that has not entered its lane yet. */
export interface Arrival {
  readonly delivery: Delivery;
  /** The earliest time for its start, by the delivery clock. */
  readonly notBeforeMs: number;
}

/** The decoded data of a delivery, or why decoding failed; and its lane, if it has one. */
export type ReadDelivery =
  | { readonly lane: string | undefined; readonly isRead: true; readonly decoded: unknown }
  | { readonly lane: undefined; readonly isRead: false; readonly error: unknown };

export interface LaneReaderSetup {
  readonly lane: (data: never) => string | undefined;
  readonly decode: (message: DriverMessage) => unknown;
  readonly clock: Clock;
  readonly ackWaitMs: number;
}

/** A delivery that is being read, or waits for earlier ones. */
interface Reading {
  readonly arrival: Arrival;
  read: ReadDelivery | undefined;
  isSkipped: boolean;
  next: Reading | undefined;
}

function toUnread(error: unknown): ReadDelivery {
  ignoreRejection(error);
  return { lane: undefined, isRead: false, error };
}

function getLaneKey(lane: LaneReaderSetup['lane'], data: unknown, message: DriverMessage): string | undefined {
  const rule = { option: 'lane', expected: `${keyExpected}, or undefined for no lane` };
  const key = callWithPayload(lane, data, message, rule);
  if (key === undefined || isKey(key)) return key;
  throw unusableKey(message, rule, key);
}

/** Identifies the message in key errors. */
type KeyedMessage = Pick<DriverMessage, 'subject' | 'sequence'>;

/** The option that a value comes from, and what is expected of it. */
interface KeyRule {
  readonly option: string;
  readonly expected: string;
}

/** Describes a valid key, for error messages. */
export const keyExpected = `a string of 1 to ${maxKeyLength} characters, in well-formed Unicode and without NUL`;

const loneSurrogate = /\p{Surrogate}/u;

/**
 * Whether a value can be the key of an entity. Postgres cannot store a NUL character, and it would store each half of a
 * surrogate pair as the same replacement character.
 */
export function isKey(value: unknown): value is string {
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
