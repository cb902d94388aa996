import { nsPerMs } from '../../../core/clock.js';
import { isForbidden, isMissing } from '../jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StoredEvent, StreamInfo } from '../jetstream-api.js';
import type { JetStreamMessage } from './jetstream-message.js';
import { stageKey } from '../jetstream-streams.js';
import { consumerMetadata } from './service-consumer.js';

/** An event of a stream. After a restore its sequence may belong to another event; its time does not. */
interface Mark {
  readonly sequence: number;
  /** 0 if it is not known. */
  readonly timestampNs: number;
}

/** How a consumer came to be followed. */
export interface FollowOptions {
  /** It was made here, to go on where the one before was. */
  readonly isMadeHere: boolean;
  /** Its events have been coming all the time. */
  readonly isReading: boolean;
}

/**
 * What a subscription remembers of its stream and its consumer. That holds only as long as both go on: operators delete them
 * and make them again, set them back, or restore an older copy of the disk. Only this class decides whether they are still
 * the ones whose events have come.
 */
export class StreamPosition {
  private stream: { readonly name: string; readonly created: string } | undefined;
  private consumerCreated: string | undefined;
  private last: Mark = { sequence: 0, timestampNs: 0 };
  /** The last events at the heartbeats within the last ack wait, the oldest first. */
  private servedTo: Mark[] = [];
  /** Up to here the server may send again what it knows to be handled: it had lost some of its state. */
  private sentAgainTo = 0;
  /** The last event when the consumer was followed that had sent nothing yet. */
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

  /** When the last event was stored that has come; `undefined` if that is not known. */
  get lastStoredAtMs(): number | undefined {
    return this.last.timestampNs === 0 ? undefined : this.last.timestampNs / nsPerMs;
  }

  /** Where it had been an ack wait ago: everything up to there was handled, was put off, or has failed for long. */
  get handledTo(): Mark {
    return this.servedTo[0] ?? this.last;
  }

  arrived({ sequence, timestampNs, redeliveryCount }: JetStreamMessage): void {
    if (sequence > this.last.sequence) {
      this.last = { sequence, timestampNs };
      if (sequence > this.sentAgainTo) this.sentAgainTo = 0;
    } else if (redeliveryCount === 0 && this.sentAgainTo === 0) {
      // Somebody has set the consumer back: from here it goes on.
      this.last = { sequence, timestampNs };
      this.servedTo = [this.last];
    }
  }

  heartbeat(count: number): void {
    this.servedTo.push(this.last);
    if (this.servedTo.length > count + 1) this.servedTo.shift();
  }

  /** Whether an event that was handled here is to be handled again, since somebody has set the consumer back. */
  isWantedAgain({ redelivered, sequence }: JetStreamMessage): boolean {
    return !redelivered && sequence > this.sentAgainTo;
  }

  /** Why a stream is not the one that is followed; `undefined` if it is, or if none is. */
  async whatChanged(info: StreamInfo): Promise<string | undefined> {
    const { name } = info.config;
    if (this.stream === undefined) return undefined;
    if (name !== this.stream.name) return `its subject belongs to the stream "${name}" now`;
    if (!isSameTime(info.created, this.stream.created)) return 'its stream was deleted';
    const isSetBack = info.state.last_seq < this.last.sequence || (await this.hasAnotherEvent(name));
    return isSetBack ? 'its stream was set back to an older copy' : undefined;
  }

  /** Whether a stream is the one that is followed, as it was before. */
  isOlderCopy({ config, created }: StreamInfo): boolean {
    return this.stream?.name === config.name && isSameTime(created, this.stream.created);
  }

  /**
   * Whether a consumer has survived while its stream has lost events. It would skip new ones until the stream has grown past
   * the last event that it has sent.
   */
  isAhead({ state }: StreamInfo, consumer: ConsumerInfo, change: string | undefined): boolean {
    const { delivered, config } = consumer;
    const { stream_seq: position } = delivered;
    if (change !== undefined && this.isFollowed(consumer) && position >= this.last.sequence) return true;
    // A start beyond the end was chosen by an operator, or by a migration whose copy is behind; never by a service.
    const isOfService =
      config.metadata?.[consumerMetadata.client] !== undefined && config.metadata[stageKey] === undefined;
    if (position > state.last_seq) return isOfService || position >= (config.opt_start_seq ?? 0);
    // The stream has grown past that event since. The server has counted the new events as unsent, and would skip them.
    const unsentAtMost = state.last_seq - position;
    return isOfService && delivered.last_active === undefined && consumer.num_pending > unsentAtMost;
  }

  /** Takes a stream and a consumer for those that are read from now. */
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

  /** Asks when the last event was stored if that came to others, or to a process before this one. Never rejects. */
  async loadTimestamp(which: object = { seq: this.last.sequence }): Promise<void> {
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
   * When the last event was stored that the followed stream has of a subject which it takes no more; or, if it has none, a time
   * after which none has come.
   */
  async lastLeftAtMs(which: object): Promise<number> {
    const found = this.stream === undefined ? undefined : await this.storedAtMs(this.stream.name, which);
    return found ?? this.lastStoredAtMs ?? Date.parse(this.consumerCreated ?? '');
  }

  /** When an event was stored; `undefined` if there is none, or if this user must not ask. */
  async storedAtMs(stream: string, which: object): Promise<number | undefined> {
    const timestampNs = await this.getStoredTimeNs(stream, which);
    return timestampNs === undefined ? undefined : timestampNs / nsPerMs;
  }

  /** A stream that was set back may have grown since, and has another event in the place of the last one that came. */
  private async hasAnotherEvent(stream: string): Promise<boolean> {
    const { sequence, timestampNs } = this.last;
    if (timestampNs === 0) return false;
    const found = await this.getStoredTimeNs(stream, { seq: sequence });
    return found !== undefined && Math.abs(found - timestampNs) > nsPerMs;
  }

  /** `undefined` if the event has gone, or if this user must not ask. */
  private async getStoredTimeNs(stream: string, which: object): Promise<number | undefined> {
    if (!this.mayReadEvents) return undefined;
    try {
      const { message } = await this.api.request<StoredEvent>(`STREAM.MSG.GET.${stream}`, which);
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

  /** Whether a consumer is the one before, or was made by another member of the group to go on from there. */
  private isContinuation(consumer: ConsumerInfo): boolean {
    const { config, delivered } = consumer;
    const madeAfter = config.metadata?.[consumerMetadata.after];
    if (!this.isFollowed(consumer)) return madeAfter !== undefined && isSameTime(madeAfter, this.consumerCreated ?? '');
    // A server that was killed has lost what it had sent in the last moments, and no more.
    const isAsBefore = delivered.consumer_seq > 0 || this.last === this.followedFrom;
    return isAsBefore && delivered.stream_seq >= this.handledTo.sequence;
  }
}

/** nats-server 2.10 gives another fraction of a millisecond after it was started again. */
function isSameTime(one: string, other: string): boolean {
  return Math.abs(Date.parse(one) - Date.parse(other)) <= 1;
}
