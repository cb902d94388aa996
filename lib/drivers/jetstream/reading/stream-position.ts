import { nsPerMs } from '../../../core/util/clock.js';
import { getAckFloor, getMinAckFloor } from '../ack-floor.js';
import { isForbidden, isMissing } from '../connection/jetstream-api.js';
import type { ConsumerInfo, EventSelector, JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';
import { existedAt, isSameConsumer } from './identity.js';
import type { JetStreamMessage } from './jetstream-message.js';
import { consumerMetadata } from './service-consumer.js';

/** Identifies an event. After a restore its sequence may belong to another event, but its time is unique. */
interface Mark {
  readonly sequence: number;
  /** 0 if it is not known. */
  readonly timestampNs: number;
}

/**
 * Why the position does not apply to a stream.
 * - `moved`: the subject belongs to another stream now.
 * - `interim`: the subject belonged to that other stream only for a while.
 * - `recreated`: the stream has the same name, but seems to be a new one.
 * - `restored`: it is an earlier state of the followed stream, and may have grown again.
 */
export interface StreamChange {
  readonly kind: 'moved' | 'interim' | 'recreated' | 'restored';
  /** The last received sequence, if the stream ends before it or has another event there. */
  readonly lostSequence?: number;
}

export interface FollowOptions {
  /** This subscription created the consumer, to continue from the previous one. */
  readonly isCreatedHere: boolean;
  /** Deliveries have not been interrupted. */
  readonly isReading: boolean;
}

/** A delivery's time is rounded to a double, and `Date.parse()` truncates, so they can be just over 1 ms apart. */
const maxDecodingErrorNs = 2 * nsPerMs;

/**
 * A subscription's position in its stream and consumer. Operators may delete, recreate, reset or restore either one,
 * which invalidates the position. Only this class decides whether that has happened.
 */
export class StreamPosition {
  private stream: StreamInfo | undefined;
  private consumer: ConsumerInfo | undefined;
  private last: Mark = { sequence: 0, timestampNs: 0 };
  /** The last event at each heartbeat within the past ack wait, oldest first. */
  private heartbeatMarks: Mark[] = [];
  /** Up to this sequence the server may redeliver handled events as new, because it has lost some of its state. */
  private duplicatesUpTo = 0;
  /** Set if the consumer had no deliveries at `follow()`. It is the same object as `last` until an event arrives. */
  private startMark: Mark | undefined;
  private mayReadEvents = true;

  constructor(private readonly api: JetStreamApi) {}

  /** `undefined` if no stream is followed yet. */
  get streamName(): string | undefined {
    return this.stream?.config.name;
  }

  /** The consumer as of the last `follow()`. */
  get followedConsumer(): ConsumerInfo | undefined {
    return this.consumer;
  }

  get lastEvent(): Mark {
    return this.last;
  }

  /** When the last received event was stored; `undefined` if unknown. */
  get lastStoredAtMs(): number | undefined {
    return this.last.timestampNs === 0 ? undefined : this.last.timestampNs / nsPerMs;
  }

  /** The position one ack wait ago. Every event up to there was handled or deferred, or keeps failing. */
  get handledTo(): Mark {
    return this.heartbeatMarks[0] ?? this.last;
  }

  arrived({ sequence, timestampNs, redeliveryCount }: JetStreamMessage): void {
    if (sequence > this.last.sequence) {
      this.last = { sequence, timestampNs };
      if (sequence > this.duplicatesUpTo) this.duplicatesUpTo = 0;
    } else if (redeliveryCount === 0 && this.duplicatesUpTo === 0) {
      // The consumer was reset to an earlier position.
      this.last = { sequence, timestampNs };
      this.heartbeatMarks = [this.last];
    }
  }

  /** There are `count` heartbeats per ack wait, which may be a fraction. */
  heartbeat(count: number): void {
    this.heartbeatMarks.push(this.last);
    if (this.heartbeatMarks.length > Math.ceil(count) + 1) this.heartbeatMarks.shift();
  }

  /** Whether a handled event should be handled again because the consumer was reset. */
  isWantedAgain({ redelivered, sequence }: JetStreamMessage): boolean {
    return !redelivered && sequence > this.duplicatesUpTo;
  }

  /**
   * How a stream differs from the followed one; `undefined` if it is the same, or if none is followed. The stored events
   * decide, and creation times count only if the last event cannot be compared.
   * @param last - `lastEvent` from before the stream was read, since a later event would appear to be lost
   */
  async findChange(
    stream: StreamInfo,
    consumer: ConsumerInfo | undefined,
    last: Mark,
  ): Promise<StreamChange | undefined> {
    if (this.stream === undefined) return undefined;
    if (stream.config.name !== this.stream.config.name) return { kind: 'moved' };
    const isOldStream = existedAt(this.stream, stream);
    const event = await this.checkEvent(stream, last);
    if (event === 'lost') return { kind: isOldStream ? 'restored' : 'recreated', lostSequence: last.sequence };
    // A consumer does not outlive its stream.
    if (event === 'stored' || isOldStream || isSameConsumer(this.consumer, consumer)) return undefined;
    return { kind: 'recreated' };
  }

  /**
   * Records the stream and consumer that the subscription reads from now.
   *
   * | consumer               | stream  | position                | a handled event that arrives as new |
   * | ---------------------- | ------- | ----------------------- | ----------------------------------- |
   * | continues the previous | same    | kept                    | is a duplicate                      |
   * | created here           | changed | taken from the consumer | is a duplicate                      |
   * | any other, or reset    | either  | taken from the consumer | runs again                          |
   */
  follow(
    stream: StreamInfo,
    consumer: ConsumerInfo,
    { isCreatedHere, isReading, isSameStream }: FollowOptions & { readonly isSameStream: boolean },
  ): void {
    const { delivered } = consumer;
    const continuesPrevious = isCreatedHere || (isSameStream && this.isContinuation(consumer));
    // While a consumer is read, its info may predate its last delivery, so a lower sequence does not prove a reset.
    const isBehindPosition = delivered.stream_seq < this.last.sequence && (isCreatedHere || !isReading);
    if (!continuesPrevious) this.duplicatesUpTo = 0;
    else if (isBehindPosition) this.duplicatesUpTo = Math.max(this.last.sequence, this.duplicatesUpTo);

    // An operator may start a consumer beyond the end, which must not look like a loss at the next check.
    const toMark = (sequence = 0): Mark => ({ sequence: Math.min(sequence, stream.state.last_seq), timestampNs: 0 });
    if (isSameStream && continuesPrevious) {
      // The new consumer resends the events after `handledTo`, so their ack wait starts over.
      if (isCreatedHere) this.heartbeatMarks = [this.handledTo];
      // Other members of the group may have handled more.
      const acked = toMark(getMinAckFloor(consumer));
      if (acked.sequence > this.last.sequence) this.last = acked;
    } else {
      this.last = toMark(getAckFloor(consumer));
      this.heartbeatMarks = [this.last];
    }
    this.startMark = delivered.consumer_seq > 0 ? undefined : this.last;
    this.stream = stream;
    this.consumer = consumer;
  }

  /** Fetches the time of the last event if another member or an earlier process received it. Never rejects. */
  async loadTimestamp(selector: EventSelector = { seq: this.last.sequence }): Promise<void> {
    const { stream, last } = this;
    if (stream === undefined || last.sequence === 0 || last.timestampNs > 0) return;
    const timestampNs = await this.readStoredAtNs(stream.config.name, selector).catch(() => undefined);
    if (timestampNs === undefined) return;
    const known = { ...last, timestampNs };
    this.heartbeatMarks = this.heartbeatMarks.map((mark) => (mark === last ? known : mark));
    if (this.startMark === last) this.startMark = known;
    if (this.last === last) this.last = known;
  }

  /**
   * When the followed stream stored its last event of a subject that has moved. Without such an event, a time after
   * which none was received.
   */
  async findMovedAfterMs(selector: EventSelector): Promise<number> {
    const found = this.stream === undefined ? undefined : await this.readStoredAtMs(this.stream.config.name, selector);
    return found ?? this.lastStoredAtMs ?? Date.parse(this.consumer?.created ?? '');
  }

  /** When an event was stored; `undefined` if there is none, or if the user lacks the permission. */
  async readStoredAtMs(stream: string, selector: EventSelector): Promise<number | undefined> {
    const timestampNs = await this.readStoredAtNs(stream, selector);
    return timestampNs === undefined ? undefined : timestampNs / nsPerMs;
  }

  /** `unknown` if the event's time is not known, if it was removed, or if the user may not read it. */
  private async checkEvent(
    { config, state }: StreamInfo,
    { sequence, timestampNs }: Mark,
  ): Promise<'stored' | 'lost' | 'unknown'> {
    if (state.last_seq < sequence) return 'lost';
    const storedNs = timestampNs === 0 ? undefined : await this.readStoredAtNs(config.name, { seq: sequence });
    if (storedNs === undefined) return 'unknown';
    return Math.abs(storedNs - timestampNs) > maxDecodingErrorNs ? 'lost' : 'stored';
  }

  /** `undefined` if the event was deleted, or if the user lacks the permission. */
  private async readStoredAtNs(stream: string, selector: EventSelector): Promise<number | undefined> {
    if (!this.mayReadEvents) return undefined;
    try {
      const { message } = await this.api.getEvent(stream, selector);
      return Date.parse(message.time) * nsPerMs;
    } catch (error) {
      if (isForbidden(error)) this.mayReadEvents = false;
      else if (!isMissing(error)) throw error;
      return undefined;
    }
  }

  /** Whether a consumer is the previous one, or was created by another member of the group to continue it. */
  private isContinuation(consumer: ConsumerInfo): boolean {
    const { config, delivered } = consumer;
    if (!isSameConsumer(this.consumer, consumer)) {
      const predecessorCreatedMs = Date.parse(config.metadata?.[consumerMetadata.after] ?? '');
      // nats-server 2.10 reports a slightly different creation time after a restart.
      return Math.abs(predecessorCreatedMs - Date.parse(this.consumer?.created ?? '')) <= 1;
    }
    const hadDeliveries = this.last !== this.startMark;
    const wasReset = hadDeliveries && delivered.consumer_seq === 0;
    // A killed server loses only its most recent deliveries.
    return !wasReset && delivered.stream_seq >= this.handledTo.sequence;
  }
}
