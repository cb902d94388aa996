import { nsPerMs } from '../../../core/util/clock.js';
import { isForbidden, isMissing } from '../jetstream-api.js';
import type { ConsumerInfo, EventSelector, JetStreamApi, StreamInfo } from '../jetstream-api.js';
import { stageKey } from '../jetstream-streams.js';
import type { JetStreamMessage } from './jetstream-message.js';
import { consumerMetadata } from './service-consumer.js';

/** Identifies an event. After a restore its sequence may belong to another event, but its time is unique. */
interface Mark {
  readonly sequence: number;
  /** 0 if it is not known. */
  readonly timestampNs: number;
}

export interface FollowOptions {
  /** This subscription created the consumer, to continue from the previous one. */
  readonly isMadeHere: boolean;
  /** Deliveries have not been interrupted. */
  readonly isReading: boolean;
}

/**
 * A subscription's position in its stream and consumer. Operators may delete, recreate, reset or restore either one,
 * which invalidates the position. Only this class decides whether that has happened.
 */
export class StreamPosition {
  private stream: { readonly name: string; readonly created: string } | undefined;
  private consumerCreated: string | undefined;
  private last: Mark = { sequence: 0, timestampNs: 0 };
  /** The last event at each heartbeat within the past ack wait, oldest first. */
  private servedTo: Mark[] = [];
  /** Up to this sequence the server may redeliver handled events as new, because it has lost some of its state. */
  private sentAgainTo = 0;
  /** The position at which a consumer without any deliveries was first followed. */
  private followedFrom: Mark | undefined;
  private mayReadEvents = true;

  constructor(private readonly api: JetStreamApi) {}

  /** The name of the stream; `undefined` if none is followed yet. */
  get name(): string | undefined {
    return this.stream?.name;
  }

  get consumerCreatedAt(): string | undefined {
    return this.consumerCreated;
  }

  get lastSequence(): number {
    return this.last.sequence;
  }

  /** When the last received event was stored; `undefined` if unknown. */
  get lastStoredAtMs(): number | undefined {
    return this.last.timestampNs === 0 ? undefined : this.last.timestampNs / nsPerMs;
  }

  /** The position one ack wait ago. Every event up to there was handled or deferred, or keeps failing. */
  get handledTo(): Mark {
    return this.servedTo[0] ?? this.last;
  }

  arrived({ sequence, timestampNs, redeliveryCount }: JetStreamMessage): void {
    if (sequence > this.last.sequence) {
      this.last = { sequence, timestampNs };
      if (sequence > this.sentAgainTo) this.sentAgainTo = 0;
    } else if (redeliveryCount === 0 && this.sentAgainTo === 0) {
      // The consumer was reset to an earlier position.
      this.last = { sequence, timestampNs };
      this.servedTo = [this.last];
    }
  }

  heartbeat(count: number): void {
    this.servedTo.push(this.last);
    if (this.servedTo.length > count + 1) this.servedTo.shift();
  }

  /** Whether a handled event should be handled again because the consumer was reset. */
  isWantedAgain({ redelivered, sequence }: JetStreamMessage): boolean {
    return !redelivered && sequence > this.sentAgainTo;
  }

  /** Describes how a stream differs from the followed one; `undefined` if it is the same, or if none is followed. */
  async whatChanged(info: StreamInfo): Promise<string | undefined> {
    const { name } = info.config;
    if (this.stream === undefined) return undefined;
    if (name !== this.stream.name) return `its subject belongs to the stream "${name}" now`;
    if (!isSameTime(info.created, this.stream.created)) return 'its stream was deleted';
    const isSetBack = info.state.last_seq < this.last.sequence || (await this.hasAnotherEvent(name));
    return isSetBack ? 'its stream was restored from an older copy' : undefined;
  }

  /** Whether a changed stream is an earlier state of the followed one, rather than a new stream. */
  isOlderCopy({ config, created }: StreamInfo): boolean {
    return this.stream?.name === config.name && isSameTime(created, this.stream.created);
  }

  /**
   * Whether a consumer has survived while its stream lost events. It would skip new events until the stream grows past
   * its last delivered sequence.
   */
  isAhead({ state }: StreamInfo, consumer: ConsumerInfo, change: string | undefined): boolean {
    const { delivered, config } = consumer;
    const { stream_seq: position } = delivered;
    if (change !== undefined && this.isFollowed(consumer) && position >= this.last.sequence) return true;
    // Only an operator, or a migration whose copy lags, starts a consumer beyond the end. A service never does.
    const isOfService =
      config.metadata?.[consumerMetadata.client] !== undefined && config.metadata[stageKey] === undefined;
    if (position > state.last_seq) return isOfService || position >= (config.opt_start_seq ?? 0);
    // The stream has since grown past that sequence. The server counts the new events as pending, but would skip them.
    const maxUnsent = state.last_seq - position;
    return isOfService && delivered.last_active === undefined && consumer.num_pending > maxUnsent;
  }

  /** Records the stream and consumer that the subscription reads from now. */
  follow(
    { config, created }: StreamInfo,
    consumer: ConsumerInfo,
    { isMadeHere, isReading, isSameStream }: FollowOptions & { readonly isSameStream: boolean },
  ): void {
    const { sequence: before } = this.last;
    const continues = isMadeHere || (isSameStream && this.isContinuation(consumer));
    const { stream_seq: position, consumer_seq: sentCount } = consumer.delivered;
    if (!continues) this.sentAgainTo = 0;
    else if (position < before && (isMadeHere || !isReading)) this.sentAgainTo = Math.max(before, this.sentAgainTo);
    this.stream = { name: config.name, created };
    this.consumerCreated = consumer.created;
    const handledTo = consumer.ack_floor?.stream_seq ?? 0;
    const isKept = isSameStream && continues;
    if (isMadeHere) this.servedTo = [this.handledTo];
    // Other members of the group may have handled more.
    if (!isKept || handledTo > before) this.last = { sequence: handledTo, timestampNs: 0 };
    if (!isKept) this.servedTo = [this.last];
    this.followedFrom = sentCount > 0 ? undefined : this.last;
  }

  /** Fetches the time of the last event if another member or an earlier process received it. Never rejects. */
  async loadTimestamp(which: EventSelector = { seq: this.last.sequence }): Promise<void> {
    const { stream, last } = this;
    if (stream === undefined || last.sequence === 0 || last.timestampNs > 0) return;
    const timestampNs = await this.getStoredTimeNs(stream.name, which).catch(() => undefined);
    if (timestampNs === undefined) return;
    const known = { ...last, timestampNs };
    this.servedTo = this.servedTo.map((mark) => (mark === last ? known : mark));
    if (this.followedFrom === last) this.followedFrom = known;
    if (this.last === last) this.last = known;
  }

  /**
   * When the followed stream stored its last event of a subject that has moved. Without such an event, a time after
   * which none was received.
   */
  async lastLeftAtMs(which: EventSelector): Promise<number> {
    const found = this.stream === undefined ? undefined : await this.storedAtMs(this.stream.name, which);
    return found ?? this.lastStoredAtMs ?? Date.parse(this.consumerCreated ?? '');
  }

  /** When an event was stored; `undefined` if there is none, or if the user lacks the permission. */
  async storedAtMs(stream: string, which: EventSelector): Promise<number | undefined> {
    const timestampNs = await this.getStoredTimeNs(stream, which);
    return timestampNs === undefined ? undefined : timestampNs / nsPerMs;
  }

  /** A restored stream may have grown again, and have another event at the last received sequence. */
  private async hasAnotherEvent(stream: string): Promise<boolean> {
    const { sequence, timestampNs } = this.last;
    if (timestampNs === 0) return false;
    const found = await this.getStoredTimeNs(stream, { seq: sequence });
    return found !== undefined && Math.abs(found - timestampNs) > nsPerMs;
  }

  /** `undefined` if the event was deleted, or if the user lacks the permission. */
  private async getStoredTimeNs(stream: string, which: EventSelector): Promise<number | undefined> {
    if (!this.mayReadEvents) return undefined;
    try {
      const { message } = await this.api.getEvent(stream, which);
      return Date.parse(message.time) * nsPerMs;
    } catch (error) {
      if (isForbidden(error)) this.mayReadEvents = false;
      else if (!isMissing(error)) throw error;
      return undefined;
    }
  }

  private isFollowed({ created }: ConsumerInfo): boolean {
    return this.consumerCreated !== undefined && isSameTime(created, this.consumerCreated);
  }

  /** Whether a consumer is the previous one, or was created by another member of the group to continue it. */
  private isContinuation(consumer: ConsumerInfo): boolean {
    const { config, delivered } = consumer;
    const madeAfter = config.metadata?.[consumerMetadata.after];
    if (!this.isFollowed(consumer)) return madeAfter !== undefined && isSameTime(madeAfter, this.consumerCreated ?? '');
    // A killed server loses only its most recent deliveries.
    const isAsBefore = delivered.consumer_seq > 0 || this.last === this.followedFrom;
    return isAsBefore && delivered.stream_seq >= this.handledTo.sequence;
  }
}

/** nats-server 2.10 reports a slightly different creation time after a restart. */
function isSameTime(one: string, other: string): boolean {
  return Math.abs(Date.parse(one) - Date.parse(other)) <= 1;
}
