import type { DelayedEvents } from '../delayed/delayed-events.js';
import type { JetStreamStreams } from '../streams/jetstream-streams.js';
import type { KnownStream } from '../streams/stream-cache.js';
import type { Publish } from './publish.js';
import { toLookupError } from './publish-errors.js';

/** The queue for subjects that were evicted from the cache. Any later publish may belong to the same stream. */
const unknownStream = '';

interface WaitingPublishesHost {
  send(publish: Publish, stream: KnownStream): void;
  onLookup(subject: string, stream: KnownStream): void;
}

/**
 * Keeps the publishes to one stream in call order while one of them needs API requests first: after a reconnect, or to
 * prepare the stream for TTLs or delayed events. Other streams are not held up.
 */
export class WaitingPublishes {
  private readonly queues = new Map<string, Publish[]>();

  constructor(
    private readonly streams: JetStreamStreams,
    private readonly later: DelayedEvents,
    private readonly host: WaitingPublishesHost,
  ) {}

  /** Sends a publish now, or as soon as its stream is ready and the earlier ones are sent. */
  sendInOrder(publish: Publish): void {
    const { queues } = this;
    const queue = queues.size === 0 ? undefined : (queues.get(this.getKey(publish)) ?? queues.get(unknownStream));
    if (queue !== undefined) {
      queue.push(publish);
      return;
    }
    const stream = publish.options?.scheduleId === undefined ? this.getReadyStream(publish) : undefined;
    if (stream === undefined) void this.drain(this.getKey(publish), [publish]);
    else this.host.send(publish, stream);
  }

  /** Removes and returns all waiting publishes. */
  takeAll(): Publish[] {
    const publishes = [...this.queues.values()].flatMap((queue) => queue.splice(0));
    this.queues.clear();
    return publishes;
  }

  private getKey({ subject, options }: Publish): string {
    const name = this.streams.lastKnown(subject)?.name;
    if (name === undefined) return unknownStream;
    return options?.isDelayed === true ? `${name} later` : name;
  }

  /** The stream that will ack the publish, if it needs no preparation. */
  private getReadyStream({ subject, options }: Publish): KnownStream | undefined {
    if (options === undefined) return this.streams.known(subject);
    const target = this.streams.known(subject);
    if (options.expires && target?.allowsTtl !== true) return undefined;
    return options.isDelayed ? this.later.known(subject) : target;
  }

  private async prepareStream({ subject, options }: Publish): Promise<KnownStream> {
    // The TTL of a delayed event applies in the target stream.
    const target = await (options?.expires === true ? this.streams.findExpiring(subject) : this.streams.find(subject));
    const stream = options?.isDelayed === true ? await this.later.find(subject) : target;
    this.host.onLookup(subject, stream);
    return stream;
  }

  /** Never rejects. `takeAll()` may empty the queue at any `await`. */
  private async drain(key: string, queue: Publish[]): Promise<void> {
    this.queues.set(key, queue);
    for (let head = queue[0]; head !== undefined; head = queue[0]) {
      let stream: KnownStream | undefined;
      try {
        stream = this.getReadyStream(head) ?? (await this.prepareStream(head));
      } catch (error) {
        this.fail(queue, error, (publish) => needsSamePreparation(publish, head));
        continue;
      }
      const batch: [Publish, KnownStream][] = [];
      for (const publish of queue) {
        if (publish !== head) stream = this.getReadyStream(publish);
        if (stream === undefined) break;
        batch.push([publish, stream]);
      }
      const results = await Promise.allSettled(batch.map(([publish]) => this.prepareReplacement(publish)));
      for (const [index, [publish, target]] of batch.entries()) {
        // Sending the previous events may have used up the free space that was known in the schedule stream.
        if (queue[0] !== publish || (index > 0 && this.getReadyStream(publish) === undefined)) break;
        const result = results[index];
        if (result?.status === 'rejected') this.fail(queue, result.reason, (other) => other === publish);
        else {
          queue.shift();
          this.host.send(publish, target);
        }
      }
    }
    if (this.queues.get(key) === queue) this.queues.delete(key);
  }

  private async prepareReplacement({ subject, options }: Publish): Promise<void> {
    if (options?.scheduleId === undefined) return;
    options.replacement = await this.later.prepareSend(subject, options.scheduleId);
  }

  /**
   * Fails the leading publishes that a permanent error concerns. A transient error fails the whole queue, so that no
   * publish overtakes one that will be retried.
   */
  private fail(queue: Publish[], error: unknown, isAffected: (publish: Publish) => boolean): void {
    const isTransient = toLookupError('', error).retryable;
    const end = isTransient ? -1 : queue.findIndex((publish) => !isAffected(publish));
    for (const { subject, done, messageId } of queue.splice(0, end < 0 ? queue.length : end))
      done({ outcome: 'not-sent', cause: toLookupError(subject, error) }, messageId);
  }
}

function needsSamePreparation(one: Publish, other: Publish): boolean {
  return (
    one.subject === other.subject &&
    one.options?.isDelayed === other.options?.isDelayed &&
    one.options?.expires === other.options?.expires
  );
}
