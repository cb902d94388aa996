import type { DriverMessage } from '../../driver/driver.js';
import type { Limit, LimitUser } from '../../limits/limit.js';
import { Throttle } from '../../limits/throttle.js';
import type { PerKeyOptions } from '../../options/limits.js';
import type { Clock } from '../../util/clock.js';
import { LaneReader } from './lane-reader.js';
import { ReturnSchedule } from './return-schedule.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * Applies `perKey`. Each key passes one event at a time to the scheduler, within its own limits, so keys take turns. The
 * longest queue overflows to the server, so that half of `maxInFlight` stays free for other keys.
 */
export class KeyQueues {
  readonly reader: LaneReader;
  /** The keys that have an event here. */
  private readonly queues = new Map<string | undefined, KeyQueue>();
  /** The keys that are throttled or have sent events back. `prune()` removes a key once that is over. */
  private readonly remembered = new Map<string | undefined, KeyQueue>();
  private prunedAtMs = -Infinity;
  /** The events that wait or run. */
  private readonly entries = new Map<TrackedEvent, KeyQueue>();
  private lastReturnAtMs = -Infinity;

  constructor(private readonly setup: KeyQueuesSetup) {
    const { perKey, decode, clock, ackWaitMs } = setup;
    const readerSetup = { lane: perKey.key, option: 'perKey.key', decode, clock, ackWaitMs };
    this.reader = new LaneReader(readerSetup, ({ event }, key) => this.enter(event, key));
  }

  /** Whether events that were sent back seem to be waiting on the server. */
  isOverflowing(): boolean {
    return this.setup.clock.nowMs() < this.lastReturnAtMs;
  }

  add(event: TrackedEvent): void {
    this.reader.arrive({ event, notBeforeMs: 0 });
  }

  /** Call it when an event starts, so that its key can offer the next event. */
  started(event: TrackedEvent): void {
    const queue = this.entries.get(event);
    if (queue === undefined) return;
    queue.offered = undefined;
    queue.running.add(event);
    queue.returns.recordStart();
    const { perKey, clock } = this.setup;
    // The event passed the rate limit before it waited for a slot, so the next run could follow too closely.
    if (queue.rate !== undefined && clock.nowMs() - queue.offeredAtMs > maxPointAgeMs) {
      queue.throttle.delay(1_000 / (perKey.perSecond ?? Infinity));
      this.remember(queue);
    }
    this.advance(queue);
  }

  /** Starts no other event with the same key for this long. */
  throttle(event: TrackedEvent, delayMs: number): void {
    const queue = this.entries.get(event);
    if (queue === undefined) return;
    queue.throttle.start(delayMs);
    this.remember(queue);
    queue.rate?.cancel(queue);
    const { offered } = queue;
    if (offered === undefined) return;
    queue.offered = undefined;
    queue.waiting.unshift(offered);
    this.setup.unschedule(offered);
  }

  /** Ends the throttles of these keys, or of all. */
  endThrottles(keys: readonly string[] | undefined): void {
    const selected = (keys ?? [...this.remembered.keys()]).flatMap((key) => this.remembered.get(key) ?? []);
    for (const { throttle } of selected) throttle.end();
    for (const queue of selected) this.advance(queue);
  }

  /** The events that wait for a slot of their key or of the handler, rather than for a rate limit or a throttle. */
  listWaitingForSlot(): TrackedEvent[] {
    const waitsForSlot = ({ offered, running, concurrency, throttle }: KeyQueue): boolean =>
      throttle.leftMs === 0 && (offered !== undefined || running.size >= concurrency);
    return [...this.queues.values()].filter(waitsForSlot).flatMap(({ waiting }) => waiting);
  }

  /** Call it when an event has left, or is held for a retry. */
  remove(event: TrackedEvent): void {
    this.reader.forget(event);
    const queue = this.entries.get(event);
    if (queue === undefined) return;
    this.entries.delete(event);
    // A redelivered event without a retry record was sent back, perhaps by an earlier instance. More are likely to follow.
    if (event.message.redelivered && event.isSettled() && event.storedRetry === undefined)
      this.lastReturnAtMs = Math.max(this.lastReturnAtMs, this.setup.clock.nowMs() + maxReturnGapMs);
    if (queue.offered === event) queue.offered = undefined;
    else if (!queue.running.delete(event)) queue.waiting.splice(queue.waiting.lastIndexOf(event), 1);
    this.advance(queue);
  }

  /** Forgets the events that are not running. */
  clear(): void {
    this.reader.clear();
    for (const [event, queue] of this.entries) if (!queue.running.has(event)) this.entries.delete(event);
    for (const queue of this.queues.values()) {
      queue.waiting.length = 0;
      queue.offered = undefined;
      this.advance(queue);
    }
  }

  private enter(event: TrackedEvent, key: string | undefined): void {
    const queue = this.queues.get(key) ?? this.openQueue(key);
    event.setKey(key);
    this.entries.set(event, queue);
    if (maySendBack(event)) queue.waiting.push(event);
    else queue.waiting.unshift(event);
    this.advance(queue);
    if (this.entries.size > this.setup.maxInFlight / 2) this.sendBack();
  }

  /** Events without a key take turns like one key, but have no limits. */
  private openQueue(key: string | undefined): KeyQueue {
    const { perKey, createRate, clock, ackWaitMs } = this.setup;
    const { concurrency = Infinity, perSecond } = key === undefined ? ({} as Partial<PerKeyOptions>) : perKey;
    const queue: KeyQueue = this.remembered.get(key) ?? {
      key,
      concurrency,
      throttle: new Throttle(clock, Math.min(concurrency, this.setup.maxInFlight), () => queue.running.size),
      rate: key === undefined ? undefined : createRate?.(key),
      returns: new ReturnSchedule({ clock, perSecond, ackWaitMs }),
      waiting: [],
      offered: undefined,
      offeredAtMs: 0,
      running: new Set(),
      onAvailable: () => this.advance(queue),
    };
    this.queues.set(key, queue);
    return queue;
  }

  private advance(queue: KeyQueue): void {
    const { waiting, running, throttle, rate } = queue;
    const [next] = waiting;
    if (next === undefined) {
      throttle.cancel();
      rate?.cancel(queue);
      if (queue.offered === undefined && running.size === 0) this.queues.delete(queue.key);
      return;
    }
    if (queue.offered !== undefined || running.size >= queue.concurrency) return;
    const nowMs = this.setup.clock.nowMs();
    // An expired event skips the rate limit, since the scheduler will drop it without a run.
    const isExpired = next.ackWaitLeftMs(nowMs) <= 0;
    if (!throttle.tryTake(queue) || (!isExpired && rate?.tryTake(queue) === false)) return;
    queue.offered = waiting.shift();
    queue.offeredAtMs = nowMs;
    this.setup.offer(next);
  }

  /**
   * Naks the last event of the longest queue. A queue keeps its first event, which may be waiting for the rate limit,
   * unless its key is throttled: many throttled keys would fill the window.
   */
  private sendBack(): void {
    let longest: KeyQueue | undefined;
    let maxSurplus = 0;
    for (const queue of this.queues.values()) {
      const { waiting, throttle } = queue;
      const surplus = waiting.length === 1 && throttle.leftMs > 0 ? 1 : waiting.length - 1;
      if (surplus > maxSurplus && maySendBack(waiting.at(-1))) [longest, maxSurplus] = [queue, surplus];
    }
    const event = longest?.waiting.at(-1);
    if (longest === undefined || event === undefined) return;
    this.remember(longest);
    const nowMs = this.setup.clock.nowMs();
    // Once its ack wait is over, a nak could take the event from another instance.
    if (event.ackWaitLeftMs(nowMs) > 0) {
      const backlog = {
        waitingCount: maxSurplus,
        throttledMs: longest.throttle.leftMs,
        activeKeys: this.remembered.size,
      };
      const delayMs = longest.returns.next(backlog);
      this.lastReturnAtMs = Math.max(this.lastReturnAtMs, nowMs + delayMs);
      event.message.retryAfter?.(delayMs);
    }
    this.setup.onNakked(event);
  }

  private remember(queue: KeyQueue): void {
    this.prune();
    this.remembered.set(queue.key, queue);
  }

  private prune(): void {
    const nowMs = this.setup.clock.nowMs();
    if (nowMs - this.prunedAtMs < pruneIntervalMs) return;
    this.prunedAtMs = nowMs;
    for (const { key, throttle, returns } of this.remembered.values())
      if (!throttle.mayOutlastAckWait && !returns.isActive) this.remembered.delete(key);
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
  /** Takes an offered event back. */
  readonly unschedule: (event: TrackedEvent) => void;
  /** Ends the delivery of an event that was sent back. */
  readonly onNakked: (event: TrackedEvent) => void;
}

interface KeyQueue extends LimitUser {
  readonly key: string | undefined;
  readonly concurrency: number;
  readonly throttle: Throttle;
  readonly rate: Limit | undefined;
  readonly returns: ReturnSchedule;
  readonly waiting: TrackedEvent[];
  /** The event that the scheduler has, until it starts. */
  offered: TrackedEvent | undefined;
  offeredAtMs: number;
  readonly running: Set<TrackedEvent>;
}

/** At the lowest `perSecond`, the events of a key return 10 s apart. */
const maxReturnGapMs = 15_000;

const maxPointAgeMs = 50;
const pruneIntervalMs = 1_000;

/** Parked and replayed events have no nak, and a retry in the process would lose the count of its tries. */
export function maySendBack(event: TrackedEvent | undefined): boolean {
  return event?.source.kind === 'delivered' && event.tries === 0;
}
