import type { DriverMessage } from '../../../core/driver/driver.js';
import { nsPerMs } from '../../../core/util/clock.js';
import { readText } from '../../shared/read-text.js';
import type { InboundMessage } from '../connection/inbound-messages.js';
import type { NatsMessage } from '../connection/vendor-internals.js';
import { mayHaveTtl, readStanTimestampNs, readTtlMs, toHeaderText } from '../nats-headers.js';

export interface MessageAcks {
  /** Acks a delivery; returns false if the subscription has ended. Never throws. */
  ack(message: JetStreamMessage): boolean;
  /** Sends a nak or another response; returns false if the subscription has ended. Never throws. */
  respond(message: JetStreamMessage, text: Uint8Array): boolean;
  /** Restarts the ack wait of a delivery; resolves with whether the server confirmed it. Never rejects. */
  extend(message: JetStreamMessage): Promise<boolean>;
  /** Like `extend()`, but returns only whether it was sent. */
  sendInProgress(message: JetStreamMessage): boolean;
}

export interface MessageOrigin {
  readonly subject: string;
  readonly acks: MessageAcks;
  /** The clock of `arrivedAtMs`. */
  nowMs(): number;
  releaseCredit(message: JetStreamMessage): void;
  /** Requests one event beyond `maxInFlight`. */
  pullExtra(): void;
  /** Holds a delivery and has it redelivered after `ms`; returns false if the subscription has ended. Never throws. */
  defer(message: PinnedMessage, ms: number): boolean;
  /** Whether this member is pinned, and the event may be pending on the server without being here. Never rejects. */
  mayBeRedelivered(sequence: number): Promise<boolean>;
  /** Whether a handled event is delivered as new because the consumer was reset to an earlier position. */
  isWantedAgain(message: JetStreamMessage): boolean;
  /** Parses a command with the client, and returns the client's message. */
  readNative(command: Uint8Array): NatsMessage | undefined;
}

export const ackText = Buffer.from('+ACK');
export const nakText = Buffer.from('-NAK');

/** One delivery of a message. Its parts stay in the network buffer and are read on demand. */
export class JetStreamMessage implements DriverMessage {
  /** True until it is settled or its ack wait has expired. */
  isOpen = true;
  /** Whether it counts towards `maxInFlight`. */
  holdsCredit = true;
  /** An in-progress ack would replace the delay of a nak with the ack wait, so none follows it. */
  isNakked = false;
  /** The subscription's subject, or the event's own for a wildcard subscription. */
  subject: string;
  readonly sequence: number;
  readonly timestampNs: number;
  readonly redeliveryCount: number;
  readonly bytes: Buffer;
  readonly replyFrom: number;
  readonly replyTo: number;
  private readonly from: number;
  private readonly to: number;
  private readonly headersFrom: number;
  private readonly dataFrom: number;
  private readonly dataTo: number;

  constructor(
    inbound: InboundMessage,
    ack: AckSubject,
    protected readonly origin: MessageOrigin,
    /** When its ack wait began: at its arrival, or when it was last extended. */
    public arrivedAtMs: number,
    private readonly given: NatsMessage | undefined,
  ) {
    this.subject = origin.subject;
    this.sequence = ack.sequence;
    this.timestampNs = ack.timestampNs;
    this.redeliveryCount = ack.deliveries - 1;
    this.bytes = inbound.bytes;
    this.replyFrom = inbound.replyFrom;
    this.replyTo = inbound.replyTo;
    this.from = inbound.from;
    this.to = inbound.to;
    this.headersFrom = inbound.headersFrom;
    this.dataFrom = inbound.dataFrom;
    this.dataTo = inbound.dataTo;
  }

  get native(): unknown {
    return this.given ?? this.origin.readNative(this.bytes.subarray(this.from, this.to));
  }

  /** The ack subject. */
  get reply(): string {
    return readText(this.bytes, this.replyFrom, this.replyTo);
  }

  get redelivered(): boolean {
    return this.redeliveryCount > 0;
  }

  /** The bytes of the whole command, which is a little more than the stream stores. */
  get size(): number {
    return this.to - this.from;
  }

  get data(): Buffer {
    return this.bytes.subarray(this.dataFrom, this.dataTo);
  }

  get text(): string {
    return readText(this.bytes, this.dataFrom, this.dataTo);
  }

  get headerText(): string {
    if (this.headersFrom === this.dataFrom) return '';
    return toHeaderText(this.bytes.toString('latin1', this.headersFrom, this.dataFrom));
  }

  get stanTimestampNs(): number | undefined {
    if (this.headersFrom === this.dataFrom) return undefined;
    return readStanTimestampNs(this.bytes.toString('latin1', this.headersFrom, this.dataFrom));
  }

  get expiresAtMs(): number | undefined {
    if (!mayHaveTtl(this.bytes, this.headersFrom, this.dataFrom)) return undefined;
    const ttlMs = readTtlMs(this.bytes.toString('latin1', this.headersFrom, this.dataFrom));
    return ttlMs === undefined ? undefined : this.timestampNs / nsPerMs + ttlMs;
  }

  ack(): boolean {
    return this.origin.acks.ack(this);
  }

  restartAckWait(): boolean {
    const isSent = this.origin.acks.sendInProgress(this);
    if (isSent) this.arrivedAtMs = this.origin.nowMs();
    return isSent;
  }

  releaseCredit(): void {
    this.origin.releaseCredit(this);
  }

  get pullRedelivery(): () => void {
    return this.origin.pullExtra.bind(this.origin);
  }

  release(): boolean {
    return this.isOpen && this.origin.acks.respond(this, nakText);
  }

  isWantedAgain(): boolean {
    return this.origin.isWantedAgain(this);
  }

  retryAfter(ms: number): boolean {
    return this.origin.acks.respond(this, Buffer.from(`-NAK {"delay":${Math.round(ms * nsPerMs)}}`));
  }

  async extend(): Promise<boolean> {
    const sentAtMs = this.origin.nowMs();
    const isExtended = await this.origin.acks.extend(this);
    if (isExtended) this.arrivedAtMs = sentAtMs;
    return isExtended;
  }
}

/** A message delivered to the pinned client of a group. */
export class PinnedMessage extends JetStreamMessage {
  override retryAfter(ms: number): boolean {
    return this.origin.defer(this, ms);
  }

  mayBeRedelivered(): Promise<boolean> {
    return this.origin.mayBeRedelivered(this.sequence);
  }
}

/**
 * The number of dots in the two forms. The long form has domain and account before the stream, and may gain further
 * tokens.
 */
const shortForm = 8;
const minLongForm = 10;
const maxDots = 16;
const prefix = Buffer.from('$JS.ACK.');
const dot = 0x2e;
const zero = 0x30;

/**
 * Parses the ack subject of a delivery without allocating a string:
 * `$JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.<consumer sequence>.<ns>.<pending>`, or the long form.
 * Source: nats-server 2.15.2 server/consumer.go (ackReplyInfo).
 */
export class AckSubject {
  deliveries = 0;
  sequence = 0;
  /** The number of this delivery among all of the consumer's. */
  consumerSequence = 0;
  timestampNs = 0;
  /** Whether the consumer has further events to send. */
  hasMore = false;
  private readonly dots = new Int32Array(maxDots);

  /** Returns false if the range of bytes is not an ack subject. */
  read(bytes: Uint8Array, from: number, to: number): boolean {
    for (let index = 0; index < prefix.length; index += 1) if (bytes[from + index] !== prefix[index]) return false;
    const { dots } = this;
    let count = 0;
    for (let at = from; at < to; at += 1) {
      if (bytes[at] !== dot) continue;
      if (count === maxDots) return false;
      dots[count] = at;
      count += 1;
    }
    const first = count === shortForm ? 3 : count >= minLongForm ? 5 : -1;
    if (first < 0) return false;
    this.deliveries = this.numberAfter(bytes, first);
    this.sequence = this.numberAfter(bytes, first + 1);
    this.consumerSequence = this.numberAfter(bytes, first + 2);
    this.timestampNs = this.numberAfter(bytes, first + 3);
    this.hasMore = bytes[(dots[first + 4] ?? 0) + 1] !== zero;
    const { deliveries, sequence, timestampNs } = this;
    return Number.isSafeInteger(deliveries) && Number.isSafeInteger(sequence) && !Number.isNaN(timestampNs);
  }

  /**
   * The number between a dot and the next; `NaN` if it is not a number. A timestamp exceeds 2⁵³, so its last steps round,
   * and the result can differ from `Number()`. Do not change that: stored inbox ids and retry records contain the result.
   */
  private numberAfter(bytes: Uint8Array, index: number): number {
    const from = (this.dots[index] ?? 0) + 1;
    const to = this.dots[index + 1] ?? 0;
    let value = from < to ? 0 : Number.NaN;
    for (let at = from; at < to; at += 1) {
      const digit = (bytes[at] ?? 0) - zero;
      if (digit < 0 || digit > 9) return Number.NaN;
      value = value * 10 + digit;
    }
    return value;
  }
}
