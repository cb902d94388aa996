import { setImmediate } from '../clock.js';
import { IdleSignal } from '../synchronization.js';
import type { DeliveryPipelineSetup } from './delivery-event.js';
import type { Delivery } from './delivery.js';
import type { FailureMemory } from './failure-memory.js';
import { byTime, Lanes } from './lanes.js';
import type { RedeliveryGuard } from './redelivery-guard.js';

/**
 * Decides which deliveries of a handler may run now: none during a pause, one at a time in each lane, and never more than
 * `concurrency`. With `rateLimit`, each run also needs a point of the quota.
 */
export class Scheduler {
  private readonly waiting = new DeliveryQueue();
  /** Undefined without the option `lane`. */
  private readonly lanes: Lanes | undefined;
  private readonly ackedOnArrival: boolean;
  private running = 0;
  /** How many handlers may run before the event loop has had a turn; see `maxBurst`. */
  private burstLimit = maxBurst;
  private isNextBurstScheduled = false;
  private isStarting = false;
  private state: 'open' | 'paused' | 'stopped' = 'open';
  private readonly idle = new IdleSignal(() => !this.isBusy());

  constructor(
    private readonly setup: SchedulerSetup,
    /** Tracks all current deliveries. */
    private readonly guard: RedeliveryGuard,
    failures: FailureMemory,
  ) {
    const { lane, ackWaitMs, ackMode } = setup.options;
    this.ackedOnArrival = ackMode === 'onDelivery';
    this.lanes =
      lane === undefined
        ? undefined
        : new Lanes({
            lane,
            ackWaitMs,
            clock: setup.clock,
            decode: setup.decode,
            isInTime: (delivery) => this.isInTime(delivery),
            getFailure: ({ sequence, timestampNs }) => failures.get(sequence, timestampNs),
            begin: (delivery, afterMs) => this.begin(delivery, afterMs),
            expire: (delivery) => this.expire(delivery),
          });
  }

  /** False while paused or stopped. */
  isOpen(): boolean {
    return this.state === 'open';
  }

  /** See `QuotaUser`. */
  onPoint(): void {
    this.startWaiting();
  }

  runningCount(): number {
    return this.running;
  }

  /** The events that are being decoded to find their lane, each with the start of that in real time. */
  get decoding(): ReadonlyMap<Delivery, number> | undefined {
    return this.lanes?.reader.decoding;
  }

  /** The sequences of the events behind which later events wait in a lane. */
  blockingSequences(): ReadonlySet<number> {
    return this.lanes?.blockingSequences() ?? new Set();
  }

  /** Deliveries waiting for a slot, for their lane, or for a pause to end. */
  waitingCount(): number {
    const untilResume = this.isOpen() ? 0 : this.guard.deliveries().filter(({ state }) => state === 'waiting').length;
    return this.waiting.count() + (this.lanes?.waitingCount() ?? 0) + untilResume;
  }

  /** The number of non-empty lanes. */
  laneCount(): number {
    return this.lanes?.laneCount() ?? 0;
  }

  /** Schedules a delivery to run as soon as possible, but no earlier than `afterMs` from now. */
  enter(delivery: Delivery, afterMs: number): void {
    if (this.state !== 'open' && !this.ackedOnArrival) this.enterClosed(delivery);
    else if (this.lanes === undefined) this.begin(delivery, afterMs);
    else this.lanes.arrive(delivery, afterMs);
  }

  /** The decoded payload. With lanes it was already decoded on arrival. */
  getData(delivery: Delivery): unknown {
    return this.lanes === undefined ? this.setup.decode(delivery.message) : this.lanes.getData(delivery);
  }

  /** Starts a delivery after a delay, during which it does not occupy a concurrency slot. */
  private hold(delivery: Delivery, forMs: number): void {
    delivery.state = 'held';
    delivery.cancelHold = this.setup.clock.after(forMs, () => {
      delivery.cancelHold = undefined;
      delivery.state = 'waiting';
      this.waiting.push(delivery);
      this.startWaiting();
    });
  }

  /** Frees the slot of a finished run, and its lane unless the delivery is held for a retry. */
  ended(delivery: Delivery, retryInMs?: number): void {
    this.running -= 1;
    this.burstLimit = Math.min(this.burstLimit, this.running + maxBurst);
    // A `handlerError` listener may have stopped the pipeline.
    if (retryInMs !== undefined && this.isOpen()) this.hold(delivery, retryInMs);
    else this.leave(delivery);
    this.startWaiting();
    this.idle.check();
  }

  /** A delivery was acked. */
  settled(delivery: Delivery): void {
    this.lanes?.settled(delivery);
  }

  /** Whether enough ack wait is left to start. Otherwise another process may run the event concurrently. */
  private isInTime(delivery: Delivery): boolean {
    // The next pinned member starts when the ack wait ends. If extensions have failed for this long, the pin may be
    // lost soon.
    const isPinned = delivery.message.release !== undefined;
    return (
      delivery.ackWaitLeftMs(this.setup.clock.nowMs()) >
      (isPinned ? this.setup.options.ackWaitMs * pinnedReserveRatio : 0)
    );
  }

  /**
   * Starts no new handlers until `resume()`. The server redelivers waiting events; parked and replayed ones wait here.
   * Events acked on arrival would be lost, so they are still handled.
   */
  pause(): void {
    if (this.state === 'open') this.close('paused');
  }

  resume(): void {
    if (this.state !== 'paused') return;
    this.state = 'open';
    for (const delivery of this.guard.deliveries()) {
      if (delivery.state !== 'waiting') continue;
      if (this.isInTime(delivery)) this.enter(delivery, 0);
      else this.expire(delivery);
    }
  }

  /** Permanently stops starting handlers, except for events that were acked on arrival. */
  stop(): void {
    this.close('stopped');
  }

  /** Naks delivered events that are not running. A failed event keeps its lane, since it may be redelivered here. */
  releaseWaiting(): void {
    const isReleased = ({ state, source }: Delivery): boolean => state !== 'running' && source.kind === 'delivered';
    // Newest first, so that removing one does not start its successor.
    const released = this.guard.deliveries().filter(isReleased).sort(byTime).reverse();
    const others: Delivery[] = [];
    for (let next = this.waiting.take(); next !== undefined; next = this.waiting.take())
      if (!isReleased(next)) others.push(next);
    for (const delivery of others) this.waiting.push(delivery);
    for (const delivery of released) {
      this.leave(delivery);
      this.lanes?.forget(delivery);
    }
    const failed = this.lanes?.awaitedDeliveries() ?? [];
    // The server redelivers in the order of the naks.
    for (const { message } of [...failed, ...released].sort(byTime)) message.release?.();
  }

  /** Resolves when no handler runs. */
  async whenIdle(): Promise<void> {
    while (this.isBusy()) await this.idle.wait();
  }

  private isBusy(): boolean {
    return this.running > 0 || (!this.isOpen() && this.ackedOnArrival && this.waitingCount() > 0);
  }

  private close(state: 'paused' | 'stopped'): void {
    this.state = state;
    if (this.ackedOnArrival) return;
    this.waiting.clear();
    this.setup.quota?.cancel(this);
    this.lanes?.clear();
    for (const delivery of this.guard.deliveries()) if (delivery.state !== 'running') this.enterClosed(delivery);
  }

  /** During a pause, a parked or replayed event waits for `resume()`, unless it is held by a timer. */
  private enterClosed(delivery: Delivery): void {
    const stays = this.state === 'paused' && delivery.source.kind !== 'delivered' && delivery.state === 'waiting';
    if (!stays) this.leave(delivery);
  }

  private begin(delivery: Delivery, afterMs: number): void {
    if (afterMs > 0) this.hold(delivery, afterMs);
    else if (this.waiting.isEmpty() && this.hasFreeSlot() && this.takePoint()) this.start(delivery);
    else this.waiting.push(delivery);
  }

  private startWaiting(): void {
    // A synchronous handler re-enters from the loop below, which continues anyway.
    if (this.isStarting) return;
    this.isStarting = true;
    for (let next = this.nextToStart(); next !== undefined; next = this.nextToStart()) {
      const isInTime = this.isInTime(next);
      if (isInTime && !this.takePoint()) break;
      this.waiting.take();
      if (isInTime) this.start(next);
      else this.expire(next);
    }
    this.isStarting = false;
  }

  private nextToStart(): Delivery | undefined {
    const isOver = this.state !== 'open' && !this.ackedOnArrival;
    return isOver || this.waiting.isEmpty() || !this.hasFreeSlot() ? undefined : this.waiting.peek();
  }

  private takePoint(): boolean {
    return this.setup.quota?.tryTake(this) ?? true;
  }

  /** If only the burst limit is in the way, it is raised in the next turn of the event loop. */
  private hasFreeSlot(): boolean {
    if (this.running >= this.setup.options.concurrency) return false;
    if (this.running < this.burstLimit) return true;
    if (this.isNextBurstScheduled) return false;
    this.isNextBurstScheduled = true;
    setImmediate(() => {
      this.isNextBurstScheduled = false;
      this.burstLimit = this.running + maxBurst;
      this.startWaiting();
    });
    return false;
  }

  private start(delivery: Delivery): void {
    delivery.state = 'running';
    delivery.tries += 1;
    this.running += 1;
    this.setup.run(delivery);
  }

  /** The ack wait has expired, so the server redelivers the event, here or to another member. */
  private expire(delivery: Delivery): void {
    this.setup.onExpired(delivery);
    this.leave(delivery);
  }

  /** Removes a delivery that is settled or left for redelivery. */
  private leave(delivery: Delivery): void {
    delivery.state = 'gone';
    delivery.cancelHold?.();
    this.guard.release(delivery);
    this.lanes?.left(delivery);
    delivery.source.left?.(delivery.isSettled());
  }
}

/**
 * The number of running handlers grows by at most this much in one turn of the event loop. If hundreds start at once, their
 * promises interleave and survive garbage collections, which costs a third more CPU time with a `ValidationPipe`.
 */
const maxBurst = 64;

/**
 * With `singleActive`, no event starts in this last fraction of its ack wait, so that its handler has time to finish.
 */
const pinnedReserveRatio = 1 / 3;

interface SchedulerSetup extends Pick<DeliveryPipelineSetup, 'options' | 'clock' | 'decode' | 'quota'> {
  /** Runs the handler. `ended()` is called when it has ended, which may be before this returns. */
  readonly run: (delivery: Delivery) => void;
  /** Called when a delivery is dropped because its ack wait has expired. */
  readonly onExpired: (delivery: Delivery) => void;
}

/**
 * A FIFO of deliveries waiting for a slot. It is a linked list, so `take()` is O(1). A delivery is in it at most once.
 */
export class DeliveryQueue {
  private first: Delivery | undefined;
  private last: Delivery | undefined;
  private size = 0;

  push(delivery: Delivery): void {
    if (this.last === undefined) this.first = delivery;
    else this.last.nextWaiting = delivery;
    this.last = delivery;
    this.size += 1;
  }

  peek(): Delivery | undefined {
    return this.first;
  }

  take(): Delivery | undefined {
    const { first } = this;
    if (first === undefined) return undefined;
    this.first = first.nextWaiting;
    first.nextWaiting = undefined;
    if (this.first === undefined) this.last = undefined;
    this.size -= 1;
    return first;
  }

  count(): number {
    return this.size;
  }

  isEmpty(): boolean {
    return this.size === 0;
  }

  clear(): void {
    while (this.take() !== undefined);
  }
}
