import type { Clock } from '../clock.js';
import type { DriverMessage } from '../driver/driver.js';
import { maxTimerMs } from '../options/rules.js';
import type { Delivery } from './delivery.js';
import type { Failure } from './failure-policy.js';
import { LaneReader } from './lane-reader.js';
import type { Arrival, LaneReaderSetup, ReadDelivery } from './lane-reader.js';

/**
 * Runs the events of one key one at a time, in the order in which they were stored; different keys run in parallel. An
 * event that fails blocks its lane until it is settled or given up. A lane exists only while an event is in it.
 *
 * Lanes belong to one subscription of one process. The server may redeliver a failed event to another member of the
 * queue group, so its lane waits two ack waits for it and then goes on.
 */
export class Lanes {
  private readonly lanes = new Map<string, Lane>();
  private readonly entries = new Map<Delivery, LaneEntry>();
  /** Places of events that the server will send again, by sequence. */
  private readonly awaited = new Map<number, LaneEntry>();
  /** The data that was decoded to find the lane, until the first run takes it. */
  private readonly reads = new Map<Delivery, ReadDelivery>();
  private readonly reader: LaneReader;

  constructor(private readonly setup: LanesSetup) {
    this.reader = new LaneReader(setup, (arrival, read) => this.enter(arrival, read));
  }

  /** How many keys have an event here, or an event that the server will send again. */
  laneCount(): number {
    return this.lanes.size;
  }

  /** How many deliveries wait for their turn. */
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

  /** Those that have failed and that the server is to send again. */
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
    // An earlier event arrived: the old head loses its turn.
    if (former?.state === 'waiting') former.stopWaiting();
    this.startHead(lane);
  }

  /** An event that was left for redelivery has come again and takes its old place. */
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
   * Its turn comes after its ack wait is over: the server is about to send it again, or has sent it to another member.
   */
  private awaitRenewal(entry: LaneEntry): void {
    if (entry.cancelTimeout !== undefined) return;
    entry.cancelTimeout = this.setup.clock.after(this.setup.ackWaitMs, () => this.setup.expire(entry.delivery));
    entry.delivery.whenRenewed = () => this.startHead(entry.lane);
  }

  private await(entry: LaneEntry, failure: Failure | undefined): void {
    entry.state = 'awaited';
    this.awaited.set(entry.delivery.message.sequence, entry);
    const timeoutMs = (failure?.laterMs ?? 0) + timeoutInAckWaits * this.setup.ackWaitMs;
    entry.cancelTimeout = this.setup.clock.after(Math.min(timeoutMs, maxTimerMs), () => this.remove(entry));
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

/** After so many ack waits without a redelivery, another member must have the event. */
const timeoutInAckWaits = 2;

interface LanesSetup extends LaneReaderSetup {
  readonly clock: Clock;
  /** Whether a delivery may still begin here, as far as its ack wait is concerned. */
  readonly isInTime: (delivery: Delivery) => boolean;
  /** What is remembered of an event whose handler has failed. */
  readonly getFailure: (message: DriverMessage) => Failure | undefined;
  /** Starts a delivery after a wait, as soon as there is a free place. */
  readonly begin: (delivery: Delivery, afterMs: number) => void;
  /** Drops a delivery that has waited past its ack wait and was not sent again. */
  readonly expire: (delivery: Delivery) => void;
}

/**
 * `waiting` for its turn; `begun`: the pipeline has it; `awaited`: it still has its turn, and the server must send it
 * again.
 */
type EntryState = 'waiting' | 'begun' | 'awaited';

/** The place of one event in its lane. An event that fails keeps its place from delivery to delivery. */
class LaneEntry {
  state: EntryState = 'waiting';
  previous: LaneEntry | undefined;
  next: LaneEntry | undefined;
  /** Ends the wait for the server to send it again. */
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

/** The events of one key, in the order in which the server has stored them. The first one has its turn. */
class Lane {
  private head: LaneEntry | undefined;
  private tail: LaneEntry | undefined;

  constructor(readonly key: string) {}

  /** Whose turn it is. */
  get first(): LaneEntry | undefined {
    return this.head;
  }

  /** Inserts an event behind those that were stored before it, and behind a running one. */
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

/** Compares the time of storing first, since a server that lost its store gives low sequences to newer events. */
export function byTime({ message: one }: Delivery, { message: other }: Delivery): number {
  return one.timestampNs - other.timestampNs || one.sequence - other.sequence;
}
