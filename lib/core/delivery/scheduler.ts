import type { DeliveryPipelineSetup } from './delivery-event.js';
import type { Delivery } from './delivery.js';
import type { FailureMemory } from './failure-policy.js';
import { byTime, Lanes } from './lanes.js';
import type { RedeliveryGuard } from './redelivery-guard.js';

/**
 * Decides which deliveries of a handler may run now: none during a pause, one at a time in each lane, and never more than
 * `concurrency`.
 */
export class Scheduler {
  private readonly waiting = new DeliveryQueue();
  /** Undefined without the option `lane`. */
  private readonly lanes: Lanes | undefined;
  private readonly ackedOnArrival: boolean;
  private running = 0;
  private isStarting = false;
  private state: 'open' | 'paused' | 'stopped' = 'open';
  private idleWaiters: (() => void)[] = [];

  constructor(
    private readonly setup: SchedulerSetup,
    /** Knows all deliveries that are here. */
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

  /** Whether handlers are started: not during a pause, nor after a stop. */
  isOpen(): boolean {
    return this.state === 'open';
  }

  /** How many handlers run. */
  runningCount(): number {
    return this.running;
  }

  /** Deliveries that wait for a free place, for their turn in a lane, or for the end of a pause. */
  waitingCount(): number {
    const untilResume = this.isOpen() ? 0 : this.guard.deliveries().filter(({ state }) => state === 'waiting').length;
    return this.waiting.count() + (this.lanes?.waitingCount() ?? 0) + untilResume;
  }

  /** Lanes that an event is in. */
  laneCount(): number {
    return this.lanes?.laneCount() ?? 0;
  }

  /** Has a delivery run as soon as it may, but not before `afterMs` have passed. */
  enter(delivery: Delivery, afterMs: number): void {
    if (this.state !== 'open' && !this.ackedOnArrival) this.enterClosed(delivery);
    else if (this.lanes === undefined) this.begin(delivery, afterMs);
    else this.lanes.arrive(delivery, afterMs);
  }

  /** What `decode` returns for a delivery; with lanes it has been called on arrival. */
  getData(delivery: Delivery): unknown {
    return this.lanes === undefined ? this.setup.decode(delivery.message) : this.lanes.getData(delivery);
  }

  /** Whether the end of a run starts the next one at once, so that runs must not end before their start has returned. */
  startsNextAtEnd(): boolean {
    return this.lanes !== undefined;
  }

  /** Starts it later; it takes no place among the running ones meanwhile. */
  hold(delivery: Delivery, forMs: number): void {
    delivery.state = 'held';
    delivery.cancelHold = this.setup.clock.after(forMs, () => {
      delivery.cancelHold = undefined;
      delivery.state = 'waiting';
      this.waiting.push(delivery);
      this.startWaiting();
    });
  }

  /** A run has ended: its place is free, and its lane too, unless the delivery is held for another run. */
  ended(delivery: Delivery): void {
    this.running -= 1;
    if (delivery.state === 'running') this.leave(delivery);
    this.startWaiting();
    if (this.idleWaiters.length === 0 || this.isBusy()) return;
    const waiters = this.idleWaiters;
    this.idleWaiters = [];
    for (const wake of waiters) wake();
  }

  /** A delivery was acked. */
  settled(delivery: Delivery): void {
    this.lanes?.settled(delivery);
  }

  /** How long a delivery may still wait here; after that another process may have the event. */
  ackWaitLeftMs(delivery: Delivery): number {
    if (this.ackedOnArrival) return Infinity;
    if (delivery.origin !== undefined) return delivery.origin.ackWaitLeftMs();
    return delivery.arrivedAtMs + this.setup.options.ackWaitMs - this.setup.clock.nowMs();
  }

  /** Whether a delivery may begin: it would run beside another process that has the event by then. */
  private isInTime(delivery: Delivery): boolean {
    // The member whose turn is next begins when ack wait is over. What has not been extended for so long may lose its turn.
    const isPinned = delivery.message.release !== undefined;
    return this.ackWaitLeftMs(delivery) > (isPinned ? this.setup.options.ackWaitMs * pinnedReserveRatio : 0);
  }

  /**
   * Starts nothing new until `goOn()`. The server sends waiting events again; parked and replayed ones wait here. Events that
   * were acked on arrival would be lost, so they are still handled.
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

  /** Starts nothing new for good. Only events that were acked on arrival are still handled. */
  stop(): void {
    this.close('stopped');
  }

  /**
   * Gives back what the server has delivered and no handler runs. An event that has failed keeps its lane: it may come again
   * here.
   */
  releaseWaiting(): void {
    const isReleased = ({ state, origin }: Delivery): boolean => state !== 'running' && origin === undefined;
    // The newest first, so that none gets its turn.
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
    // The server sends them again in the order in which it gets them back.
    for (const { message } of [...failed, ...released].sort(byTime)) message.release?.();
  }

  /** Resolves when no handler runs. */
  async whenIdle(): Promise<void> {
    while (this.isBusy()) await new Promise<void>((resolve) => this.idleWaiters.push(resolve));
  }

  private isBusy(): boolean {
    return this.running > 0 || (!this.isOpen() && this.ackedOnArrival && this.waitingCount() > 0);
  }

  private close(state: 'paused' | 'stopped'): void {
    this.state = state;
    if (this.ackedOnArrival) return;
    this.waiting.clear();
    this.lanes?.clear();
    for (const delivery of this.guard.deliveries()) if (delivery.state !== 'running') this.enterClosed(delivery);
  }

  /** During a pause a parked or replayed event stays until `goOn()`, unless it is to wait for longer anyway. */
  private enterClosed(delivery: Delivery): void {
    const stays = this.state === 'paused' && delivery.origin !== undefined && delivery.state === 'waiting';
    if (!stays) this.leave(delivery);
  }

  private begin(delivery: Delivery, afterMs: number): void {
    if (afterMs > 0) this.hold(delivery, afterMs);
    else if (this.running < this.setup.options.concurrency && this.waiting.isEmpty()) this.start(delivery);
    else this.waiting.push(delivery);
  }

  private startWaiting(): void {
    // A handler that has finished when it returns calls this from within the loop below, which goes on anyway.
    if (this.isStarting) return;
    this.isStarting = true;
    for (let next = this.nextToStart(); next !== undefined; next = this.nextToStart()) {
      if (this.isInTime(next)) this.start(next);
      else this.expire(next);
    }
    this.isStarting = false;
  }

  private nextToStart(): Delivery | undefined {
    const isOver = this.state !== 'open' && !this.ackedOnArrival;
    return isOver || this.running >= this.setup.options.concurrency ? undefined : this.waiting.take();
  }

  private start(delivery: Delivery): void {
    delivery.state = 'running';
    delivery.tries += 1;
    this.running += 1;
    this.setup.run(delivery);
  }

  /** It has waited past its ack wait, so the server sends it again, here or to another member. */
  private expire(delivery: Delivery): void {
    this.setup.onExpired(delivery);
    this.leave(delivery);
  }

  /** Removes a delivery that is settled, or that comes again. */
  private leave(delivery: Delivery): void {
    delivery.state = 'gone';
    delivery.cancelHold?.();
    this.guard.release(delivery);
    this.lanes?.left(delivery);
    delivery.origin?.left(delivery.isSettled());
  }
}

/** The share of its ack wait in which an event begins no more if members take turns, so that its handler has time to end. */
const pinnedReserveRatio = 1 / 3;

interface SchedulerSetup extends Pick<DeliveryPipelineSetup, 'options' | 'clock' | 'decode'> {
  /** Runs the handler. `ended()` is called when it has ended, which may be before this returns. */
  readonly run: (delivery: Delivery) => void;
  /** A delivery leaves because it has waited past its ack wait. */
  readonly onExpired: (delivery: Delivery) => void;
}

/**
 * Deliveries that wait for a free place, first in, first out, as a linked list: `take()` costs the same for any length.
 * A delivery is in it at most once.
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
