import type { DriverMessage } from '../driver/driver.js';
import { maxTimerMs } from '../options/rules.js';
import type { Delivery } from './delivery.js';
import { redeliveryTimeoutMs } from './failure-memory.js';
import type { Failure } from './failure-memory.js';
import { LaneReader } from './lane-reader.js';
import type { Arrival, LaneReaderSetup, ReadDelivery } from './lane-reader.js';

/**
 * Runs events with the same key one at a time, in stored order; different keys run in parallel. A failed event blocks
 * its lane until it is settled or given up. A lane exists only while it has an event.
 *
 * Lanes are local to one subscription in one process. The server may redeliver a failed event to another member of the
 * queue group, so its lane waits at most two ack waits for it. With `singleActive` it waits until the event is gone.
 */
export class Lanes {
  private readonly lanes = new Map<string, Lane>();
  private readonly entries = new Map<Delivery, LaneEntry>();
  /** Entries awaiting redelivery, by sequence. */
  private readonly awaited = new Map<number, LaneEntry>();
  /** The data that was decoded to find the lane, until the first run takes it. */
  private readonly reads = new Map<Delivery, ReadDelivery>();
  readonly reader: LaneReader;

  constructor(private readonly setup: LanesSetup) {
    this.reader = new LaneReader(setup, (arrival, read) => this.enter(arrival, read));
  }

  /** How many keys have an event here, or an event that the server will send again. */
  laneCount(): number {
    return this.lanes.size;
  }

  /** The number of deliveries queued in a lane or still being decoded. */
  waitingCount(): number {
    let count = this.reader.count();
    for (const entry of this.entries.values()) if (entry.state === 'waiting') count += 1;
    return count;
  }

  /** Adds a delivery, which starts `afterMs` from now at the earliest. */
  arrive(delivery: Delivery, afterMs: number): void {
    const arrival = { delivery, notBeforeMs: this.setup.clock.nowMs() + afterMs };
    const entry = this.awaited.get(delivery.message.sequence);
    if (entry?.delivery.isSameMessage(delivery.message)) this.reenter(entry, arrival);
    else this.reader.arrive(arrival);
  }

  /** The data for a run: decoded on arrival, and again for each further run. Throws if decoding failed. */
  getData(delivery: Delivery): unknown {
    const read = this.reads.get(delivery);
    if (read === undefined) return this.setup.decode(delivery.message);
    this.reads.delete(delivery);
    if (read.isRead) return read.decoded;
    throw read.error;
  }

  /** A delivery has left this process: it is settled, given up, or left for the server to send again. */
  left(delivery: Delivery): void {
    this.reads.delete(delivery);
    const entry = this.entries.get(delivery);
    if (entry === undefined) return;
    const failure = this.setup.getFailure(delivery.message);
    const comesAgain = entry.state === 'begun' && !delivery.isSettled() && failure?.givenUp !== true;
    if (comesAgain) this.await(entry, failure);
    else this.remove(entry);
  }

  /** A delivery was acked. If its handler still runs, it keeps its lane until the handler has ended. */
  settled(delivery: Delivery): void {
    const entry = this.entries.get(delivery);
    if (entry?.state === 'awaited') this.remove(entry);
  }

  /** The sequences of the events behind which later ones wait. */
  blockingSequences(): Set<number> {
    const heads = [...this.lanes.values()].map(({ first }) => first);
    return new Set(heads.flatMap((head) => (head?.next === undefined ? [] : head.delivery.message.sequence)));
  }

  /** Failed deliveries that are awaiting redelivery. */
  awaitedDeliveries(): Delivery[] {
    return [...this.awaited.values()].map(({ delivery }) => delivery);
  }

  /** A delivery has gone to another process, so its lane does not wait for it. */
  forget(delivery: Delivery): void {
    const entry = this.entries.get(delivery);
    if (entry !== undefined) this.remove(entry);
  }

  /** Drops everything; the server sends these events again. */
  clear(): void {
    this.reader.clear();
    for (const entry of this.entries.values()) entry.stopWaiting();
    this.lanes.clear();
    this.entries.clear();
    this.awaited.clear();
    this.reads.clear();
  }

  private enter(arrival: Arrival, read: ReadDelivery): void {
    const { delivery, notBeforeMs } = arrival;
    if (delivery.state === 'gone') return;
    this.reads.set(delivery, read);
    if (read.lane === undefined) this.start(delivery, notBeforeMs);
    else this.enterLane(this.getLane(read.lane), arrival);
  }

  private getLane(key: string): Lane {
    const known = this.lanes.get(key);
    if (known !== undefined) return known;
    const lane = new Lane(key);
    this.lanes.set(key, lane);
    return lane;
  }

  private enterLane(lane: Lane, { delivery, notBeforeMs }: Arrival): void {
    const entry = new LaneEntry(lane, delivery, notBeforeMs);
    this.entries.set(delivery, entry);
    const former = lane.first;
    lane.insert(entry);
    if (lane.first !== entry) return;
    // An earlier event has replaced the head of the lane.
    if (former?.state === 'waiting') former.stopWaiting();
    this.startHead(lane);
  }

  /** A redelivered event takes over its existing entry. */
  private reenter(entry: LaneEntry, { delivery, notBeforeMs }: Arrival): void {
    entry.stopWaiting();
    this.awaited.delete(delivery.message.sequence);
    this.entries.delete(entry.delivery);
    this.entries.set(delivery, entry);
    entry.delivery = delivery;
    entry.notBeforeMs = notBeforeMs;
    entry.state = 'waiting';
    this.startHead(entry.lane);
  }

  private startHead(lane: Lane): void {
    const entry = lane.first;
    if (entry === undefined) this.lanes.delete(lane.key);
    else if (entry.state !== 'waiting') return;
    else if (!this.setup.isInTime(entry.delivery)) this.awaitRenewal(entry);
    else {
      entry.stopWaiting();
      entry.state = 'begun';
      this.setup.begin(entry.delivery, Math.max(0, entry.notBeforeMs - this.setup.clock.nowMs()));
    }
  }

  private start(delivery: Delivery, notBeforeMs: number): void {
    if (!this.setup.isInTime(delivery)) this.setup.expire(delivery);
    else this.setup.begin(delivery, Math.max(0, notBeforeMs - this.setup.clock.nowMs()));
  }

  /**
   * The entry reached the head after its ack wait expired. The server is about to redeliver it, here or to another
   * member.
   */
  private awaitRenewal(entry: LaneEntry): void {
    if (entry.cancelTimeout !== undefined) return;
    this.giveUpAfter(entry, this.setup.ackWaitMs, () => this.setup.expire(entry.delivery));
    entry.delivery.whenRenewed = () => this.startHead(entry.lane);
  }

  private await(entry: LaneEntry, failure: Failure | undefined): void {
    entry.state = 'awaited';
    this.awaited.set(entry.delivery.message.sequence, entry);
    const timeoutMs = (failure?.deferMs ?? 0) + timeoutInAckWaits * this.setup.ackWaitMs;
    this.giveUpAfter(entry, Math.min(timeoutMs, maxTimerMs), () => this.remove(entry));
  }

  /** With `singleActive` no other member has the event, and an election can delay its redelivery for any length of time. */
  private giveUpAfter(entry: LaneEntry, timeoutMs: number, giveUp: () => void): void {
    const cancel = this.setup.clock.after(timeoutMs, () => {
      const check = entry.delivery.message.mayBeRedelivered?.();
      if (check === undefined) {
        giveUp();
        return;
      }
      void check.then((mayBeRedelivered) => {
        if (entry.cancelTimeout !== cancel) return;
        if (mayBeRedelivered) this.keepWaiting(entry, giveUp);
        else giveUp();
      });
    });
    entry.cancelTimeout = cancel;
  }

  private keepWaiting(entry: LaneEntry, giveUp: () => void): void {
    const { clock, ackWaitMs, getFailure } = this.setup;
    const failure = getFailure(entry.delivery.message);
    // Health reports a blocked lane only while its failure is open.
    if (failure !== undefined) failure.openUntilMs = clock.nowMs() + redeliveryTimeoutMs(ackWaitMs);
    this.giveUpAfter(entry, ackWaitMs, giveUp);
  }

  private remove(entry: LaneEntry): void {
    entry.stopWaiting();
    const { lane, delivery } = entry;
    const { sequence } = delivery.message;
    if (this.awaited.get(sequence) === entry) this.awaited.delete(sequence);
    this.entries.delete(delivery);
    const wasHead = lane.first === entry;
    lane.remove(entry);
    if (wasHead) this.startHead(lane);
  }
}

/** After this many ack waits without a redelivery, another member must have the event. */
const timeoutInAckWaits = 2;

interface LanesSetup extends LaneReaderSetup {
  /** Whether enough ack wait is left to start a delivery. */
  readonly isInTime: (delivery: Delivery) => boolean;
  /** The failure record of an event, if it has one. */
  readonly getFailure: (message: DriverMessage) => Failure | undefined;
  /** Starts a delivery after a delay, as soon as a slot is free. */
  readonly begin: (delivery: Delivery, afterMs: number) => void;
  /** Drops a delivery that has waited past its ack wait and was not sent again. */
  readonly expire: (delivery: Delivery) => void;
}

/**
 * `waiting`: queued in the lane. `begun`: passed to the scheduler. `awaited`: blocks the lane until it is redelivered.
 */
type EntryState = 'waiting' | 'begun' | 'awaited';

/** An event's position in its lane. A failed event keeps it across deliveries. */
class LaneEntry {
  state: EntryState = 'waiting';
  previous: LaneEntry | undefined;
  next: LaneEntry | undefined;
  /** Cancels the redelivery timeout. */
  cancelTimeout: (() => void) | undefined;

  constructor(
    readonly lane: Lane,
    /** The newest delivery of the event. */
    public delivery: Delivery,
    /** The earliest time for its start, by the delivery clock. */
    public notBeforeMs: number,
  ) {}

  /** Cancels its timers. */
  stopWaiting(): void {
    this.cancelTimeout?.();
    this.cancelTimeout = undefined;
    this.delivery.whenRenewed = undefined;
  }
}

/** The events of one key, in stored order. Only the head may run. */
class Lane {
  private head: LaneEntry | undefined;
  private tail: LaneEntry | undefined;

  constructor(readonly key: string) {}

  get first(): LaneEntry | undefined {
    return this.head;
  }

  /** Inserts an event in stored order, but never ahead of a running one. */
  insert(entry: LaneEntry): void {
    let before = this.tail;
    while (before !== undefined && before.state !== 'begun' && byTime(before.delivery, entry.delivery) > 0) {
      before = before.previous;
    }
    const after = before === undefined ? this.head : before.next;
    entry.previous = before;
    entry.next = after;
    if (before === undefined) this.head = entry;
    else before.next = entry;
    if (after === undefined) this.tail = entry;
    else after.previous = entry;
  }

  remove({ previous, next }: LaneEntry): void {
    if (previous === undefined) this.head = next;
    else previous.next = next;
    if (next === undefined) this.tail = previous;
    else next.previous = previous;
  }
}

/** Compares timestamps first, because a server that lost its store gives low sequences to newer events. */
export function byTime({ message: one }: Delivery, { message: other }: Delivery): number {
  return one.timestampNs - other.timestampNs || one.sequence - other.sequence;
}
