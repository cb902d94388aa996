import type { DriverMessage } from '../driver/driver.js';
import type { Limit, LimitUser } from '../limits/limit.js';
import type { PerKeyOptions } from '../options/limits.js';
import type { Clock } from '../util/clock.js';
import { LaneReader } from './lane-reader.js';
import type { ReadDelivery } from './lane-reader.js';
import type { TrackedEvent } from './tracked-event.js';

/**
 * Applies `perKey`. Each key passes one event at a time to the scheduler, within its own limits, so keys take turns. The
 * longest queue overflows to the server, so that half of `maxInFlight` stays free for other keys.
 */
export class KeyQueues {
  readonly reader: LaneReader;
  private readonly queues = new Map<string | undefined, KeyQueue>();
  /** The events that wait or run. */
  private readonly entries = new Map<TrackedEvent, { readonly queue: KeyQueue; readonly read: ReadDelivery }>();
  private lastReturnAtMs = -Infinity;

  constructor(private readonly setup: KeyQueuesSetup) {
    const { perKey, decode, clock, ackWaitMs } = setup;
    const readerSetup = { lane: perKey.key, option: 'perKey.key', decode, clock, ackWaitMs };
    this.reader = new LaneReader(readerSetup, ({ event }, read) => this.enter(event, read));
  }

  /** Whether an event that was sent back is still waiting on the server. */
  isOverflowing(): boolean {
    return this.setup.clock.nowMs() < this.lastReturnAtMs;
  }

  add(event: TrackedEvent): void {
    this.reader.arrive({ event, notBeforeMs: 0 });
  }

  /** The payload as it was decoded on arrival. Throws what decoding or the key function has thrown. */
  getData(event: TrackedEvent): unknown {
    const read = this.entries.get(event)?.read;
    if (read?.isRead === false) throw read.error;
    return read?.decoded;
  }

  /** Call it when an event starts, which begins the next turn of its key. */
  started(event: TrackedEvent): void {
    const queue = this.entries.get(event)?.queue;
    if (queue === undefined) return;
    queue.offered = undefined;
    queue.running.add(event);
    this.advance(queue);
  }

  /** Call it when an event has left, or is held for a retry. */
  remove(event: TrackedEvent): void {
    this.reader.forget(event);
    const queue = this.entries.get(event)?.queue;
    if (queue === undefined) return;
    this.entries.delete(event);
    queue.running.delete(event);
    if (queue.offered === event) queue.offered = undefined;
    this.advance(queue);
  }

  /** Forgets the events that are not running. */
  clear(): void {
    this.reader.clear();
    for (const [event, { queue }] of this.entries) if (!queue.running.has(event)) this.entries.delete(event);
    for (const queue of this.queues.values()) {
      queue.waiting.length = 0;
      queue.offered = undefined;
      queue.rate?.cancel(queue);
      this.advance(queue);
    }
  }

  private enter(event: TrackedEvent, read: ReadDelivery): void {
    const queue = this.queues.get(read.lane) ?? this.createQueue(read.lane);
    event.setKey(read.lane);
    this.entries.set(event, { queue, read });
    if (maySendBack(event)) queue.waiting.push(event);
    else queue.waiting.unshift(event);
    this.advance(queue);
    if (this.entries.size > this.setup.maxInFlight / 2) this.sendBack();
  }

  /** Events without a key take turns like one key, but have no limits. */
  private createQueue(key: string | undefined): KeyQueue {
    const { perKey, createRate } = this.setup;
    const queue: KeyQueue = {
      key,
      waiting: [],
      offered: undefined,
      running: new Set(),
      concurrency: (key === undefined ? undefined : perKey.concurrency) ?? Infinity,
      rate: key === undefined ? undefined : createRate?.(key),
      onAvailable: () => this.advance(queue),
    };
    this.queues.set(key, queue);
    return queue;
  }

  private advance(queue: KeyQueue): void {
    const { waiting, running } = queue;
    if (queue.offered !== undefined || running.size >= queue.concurrency) return;
    const [next] = waiting;
    if (next === undefined) {
      queue.rate?.cancel(queue);
      if (running.size === 0) this.queues.delete(queue.key);
      return;
    }
    // The scheduler drops an event whose ack wait has expired, as in an outage, so it needs no point.
    const isExpired = next.ackWaitLeftMs(this.setup.clock.nowMs()) <= 0;
    if (isExpired || queue.rate?.tryTake(queue) !== false) {
      queue.offered = waiting.shift();
      this.setup.offer(next);
    }
  }

  /** The first event of a queue stays, since it may be waiting for a point. */
  private sendBack(): void {
    let longest: TrackedEvent[] = [];
    for (const { waiting } of this.queues.values())
      if (waiting.length > longest.length && maySendBack(waiting.at(-1))) longest = waiting;
    const event = longest.length > 1 ? longest.pop() : undefined;
    if (event === undefined) return;
    // A random delay keeps a backlog from returning all at once.
    const delayMs = minReturnMs + Math.random() * (maxReturnMs - minReturnMs);
    this.lastReturnAtMs = Math.max(this.lastReturnAtMs, this.setup.clock.nowMs() + delayMs);
    event.message.retryAfter?.(delayMs);
    this.setup.leave(event);
  }
}

interface KeyQueuesSetup {
  readonly perKey: PerKeyOptions;
  readonly maxInFlight: number;
  readonly ackWaitMs: number;
  readonly clock: Clock;
  readonly decode: (message: DriverMessage) => unknown;
  readonly createRate: ((key: string) => Limit | undefined) | undefined;
  /** Hands an event to the scheduler, which may start it before this returns. */
  readonly offer: (event: TrackedEvent) => void;
  /** Ends the delivery of an event that was sent back. */
  readonly leave: (event: TrackedEvent) => void;
}

interface KeyQueue extends LimitUser {
  readonly key: string | undefined;
  readonly concurrency: number;
  readonly rate: Limit | undefined;
  readonly waiting: TrackedEvent[];
  /** The event that the scheduler has, until it starts. */
  offered: TrackedEvent | undefined;
  readonly running: Set<TrackedEvent>;
}

const minReturnMs = 1_000;
const maxReturnMs = 30_000;

/** Parked and replayed events have no nak, and a retry in the process would lose the count of its tries. */
function maySendBack(event: TrackedEvent | undefined): boolean {
  return event?.source.kind === 'delivered' && event.tries === 0;
}
