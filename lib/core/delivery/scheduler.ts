import { setImmediate } from '../clock.js';
import type { DriverMessage } from '../driver/driver.js';
import { Fifo } from '../fifo.js';
import { IdleSignal } from '../synchronization.js';
import type { DeliveryPipelineSetup } from './delivery-event.js';
import type { TrackedEvent } from './tracked-event.js';
import type { EventTable } from './event-table.js';
import { byTime, Lanes } from './lanes.js';

/**
 * Decides which deliveries of a handler may run now: none during a pause, one at a time in each lane, and never more than
 * `concurrency`. With `rateLimit`, each run also needs a point of the quota.
 */
export class Scheduler {
  /** Undefined without the option `lane`. */
  readonly lanes: Lanes | undefined;
  /** The events that wait for a slot, in order. */
  private waiting = new Fifo<TrackedEvent>();
  /** The held events, each with the function that cancels its timer. */
  private readonly held = new Map<TrackedEvent, () => void>();
  private readonly ackedOnArrival: boolean;
  private running = 0;
  /** How many handlers may run before the event loop has had a turn; see `maxBurst`. */
  private burstLimit = maxBurst;
  private isNextBurstScheduled = false;
  private isStarting = false;
  private state: 'open' | 'paused' | 'stopped' = 'open';
  private readonly idle = new IdleSignal(() => !this.isBusy());

  constructor(
    private readonly setup: DeliveryPipelineSetup,
    private readonly table: EventTable,
    private readonly host: SchedulerHost,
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
            decode: host.decode,
            isInTime: (event) => this.isInTime(event),
            begin: (event, afterMs) => this.begin(event, afterMs),
            expire: (event) => this.expire(event),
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

  /** Schedules a delivery to run as soon as possible, but no earlier than `afterMs` from now. */
  enter(event: TrackedEvent, afterMs: number): void {
    if (this.state !== 'open' && !this.ackedOnArrival) this.enterClosed(event);
    else if (this.lanes === undefined) this.begin(event, afterMs);
    else this.lanes.arrive(event, afterMs);
  }

  /** The decoded payload. With lanes it was already decoded on arrival. */
  getData(event: TrackedEvent): unknown {
    return this.lanes === undefined ? this.setup.decode(event.message) : this.lanes.getData(event);
  }

  /** Starts a delivery after a delay, during which it does not occupy a concurrency slot. */
  private hold(event: TrackedEvent, forMs: number): void {
    event.wait('held');
    const cancel = this.setup.clock.after(forMs, () => {
      this.held.delete(event);
      event.wait('queued');
      this.waiting.push(event);
      this.startWaiting();
    });
    this.held.set(event, cancel);
  }

  /** Frees the slot of a finished run, and its lane unless the delivery is held for a retry. */
  ended(event: TrackedEvent, retryInMs?: number): void {
    this.running -= 1;
    this.burstLimit = Math.min(this.burstLimit, this.running + maxBurst);
    // A `handlerError` listener may have stopped the pipeline.
    if (retryInMs !== undefined && this.isOpen()) this.hold(event, retryInMs);
    else this.leave(event);
    if (event.failure !== undefined) this.setup.onFailureLeft?.();
    this.startWaiting();
    this.idle.check();
  }

  /** A delivery was acked. */
  settled(event: TrackedEvent): void {
    if (!event.isHere) this.lanes?.remove(event);
  }

  /** An event's ack wait has restarted. */
  renewed(event: TrackedEvent): void {
    this.lanes?.renewed(event);
  }

  /** Whether enough ack wait is left to start. Otherwise another process may run the event concurrently. */
  private isInTime(event: TrackedEvent): boolean {
    // The next pinned member starts when the ack wait ends. If extensions have failed for this long, the pin may be
    // lost soon.
    const isPinned = event.message.release !== undefined;
    return (
      event.ackWaitLeftMs(this.setup.clock.nowMs()) > (isPinned ? this.setup.options.ackWaitMs * pinnedReserveRatio : 0)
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
    if (this.ackedOnArrival) return;
    for (const event of this.table.listHere()) {
      if (event.state !== 'queued') continue;
      if (this.isInTime(event)) this.enter(event, 0);
      else this.expire(event);
    }
  }

  /** Permanently stops starting handlers, except for events that were acked on arrival. */
  stop(): void {
    this.close('stopped');
  }

  /** Naks delivered events that are not running. A failed event keeps its lane, since it may be redelivered here. */
  releaseWaiting(): void {
    const isReleased = ({ state, source }: TrackedEvent): boolean => state !== 'running' && source.kind === 'delivered';
    // Newest first, so that removing one does not start its successor.
    const released = this.table.listHere().filter(isReleased).sort(byTime).reverse();
    this.waiting = new Fifo(this.waiting.toArray().filter((event) => !isReleased(event)));
    const naks = [...(this.lanes?.listAwaited() ?? []), ...released].sort(byTime).map(({ message }) => message);
    for (const event of released) {
      this.leave(event);
      this.lanes?.remove(event);
    }
    // The server redelivers in the order of the naks.
    for (const message of naks) message.release?.();
  }

  /** Resolves when no handler runs. */
  async whenIdle(): Promise<void> {
    while (this.isBusy()) await this.idle.wait();
  }

  private isBusy(): boolean {
    return this.running > 0 || (!this.isOpen() && this.ackedOnArrival && this.table.listHere().length > 0);
  }

  private close(state: 'paused' | 'stopped'): void {
    this.state = state;
    if (this.ackedOnArrival) return;
    this.waiting = new Fifo();
    this.setup.quota?.cancel(this);
    this.lanes?.clear();
    for (const event of this.table.listHere()) if (event.state !== 'running') this.enterClosed(event);
  }

  /** During a pause, a parked or replayed event waits for `resume()`, unless it is held by a timer. */
  private enterClosed(event: TrackedEvent): void {
    const stays = this.state === 'paused' && event.source.kind !== 'delivered' && event.state === 'queued';
    if (!stays) this.leave(event);
  }

  private begin(event: TrackedEvent, afterMs: number): void {
    if (afterMs > 0) this.hold(event, afterMs);
    else if (this.waiting.size === 0 && this.hasFreeSlot() && this.takePoint()) this.start(event);
    else this.waiting.push(event);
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

  private nextToStart(): TrackedEvent | undefined {
    const isOver = this.state !== 'open' && !this.ackedOnArrival;
    return isOver || this.waiting.size === 0 || !this.hasFreeSlot() ? undefined : this.waiting.peek();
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

  private start(event: TrackedEvent): void {
    event.start();
    this.running += 1;
    this.host.run(event);
  }

  /** The ack wait has expired, so the server redelivers the event, here or to another member. */
  private expire(event: TrackedEvent): void {
    this.host.onExpired(event.message);
    this.leave(event);
  }

  /** Removes a delivery that is settled or left for redelivery. */
  private leave(event: TrackedEvent): void {
    event.leave();
    if (this.held.size > 0) this.held.get(event)?.();
    this.held.delete(event);
    this.table.update(event);
    this.lanes?.left(event);
    if (event.state !== 'done' && this.lanes?.has(event) !== true) event.dropPayload();
    event.source.left?.(event.isSettled());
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

interface SchedulerHost {
  /** Decodes an event to find its lane. */
  readonly decode: (message: DriverMessage) => unknown;
  /** Runs the handler. `ended()` is called when it has ended, which may be before this returns. */
  readonly run: (event: TrackedEvent) => void;
  /** Called when an event is dropped because its ack wait has expired. */
  readonly onExpired: (message: DriverMessage) => void;
}
