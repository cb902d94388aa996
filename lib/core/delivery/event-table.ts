import type { DriverMessage } from '../driver/driver.js';
import type { Clock } from '../util/clock.js';
import { SequenceMap } from '../util/sequence-map.js';
import { IdleSignal } from '../util/synchronization.js';
import type { Source } from './sources.js';
import { TrackedEvent } from './tracked-event.js';
import type { EventOwner, Failure } from './tracked-event.js';

/** A handler's events that are here or have left without an ack. When full, it forgets the oldest that have left. */
export class EventTable {
  private readonly fromServer = new SequenceMap<TrackedEvent>();
  /** A parked or replayed event has the sequence of its original, which may be here too. */
  private readonly fromElsewhere = new SequenceMap<TrackedEvent>();
  /** Events that are here although another one has taken their sequence, as after a server has lost its state. */
  private readonly displaced = new Set<TrackedEvent>();
  /** The events that have left without an ack, oldest first. They stay in it during their next delivery. */
  private readonly unsettled = new Set<TrackedEvent>();
  private readonly acked = new IdleSignal(() => this.listUnacked().length === 0);

  constructor(
    private readonly owner: EventOwner,
    private readonly clock: Clock,
    private readonly capacity: number,
  ) {}

  /** Whether any event has left without an ack. */
  get hasUnsettled(): boolean {
    return this.unsettled.size > 0;
  }

  /** The record of a message from the server. */
  find(message: DriverMessage): TrackedEvent | undefined {
    const event = this.fromServer.get(message.sequence);
    return event?.isSameMessage(message) === true ? event : undefined;
  }

  /** Begins a delivery, in the event's existing record if it has one. */
  admit(message: DriverMessage, source: Source, nowMs: number): TrackedEvent {
    const index = this.getIndex(source);
    const known = index.get(message.sequence);
    if (known?.isHere === true) this.displaced.add(known);
    const isKnown = known?.isHere === false && known.isSameMessage(message);
    const event = isKnown ? known : new TrackedEvent(message, source, nowMs, this.owner);
    if (isKnown) event.redeliver(message, source, nowMs);
    // The index is in the order of arrival.
    if (known !== undefined) index.delete(message.sequence);
    index.set(message.sequence, event);
    return event;
  }

  /** Call it when an event has left, or was acked. Only unsettled events are kept once they are not here. */
  update(event: TrackedEvent): void {
    // Hot path: both sets are nearly always empty.
    if (this.hasUnsettled && this.unsettled.delete(event) && event.isSettled()) this.acked.check();
    if (event.isHere) return;
    if (this.displaced.size > 0) this.displaced.delete(event);
    if (event.isSettled()) this.removeFromIndex(event);
    else this.remember(event);
  }

  /** Keeps the record of an event that will leave without an ack. */
  remember(event: TrackedEvent): void {
    this.unsettled.add(event);
    if (this.unsettled.size <= this.capacity) return;
    // Several at once, since each iteration of a set first skips its deleted entries.
    for (const oldest of this.unsettled) {
      if (this.unsettled.size <= Math.ceil(this.capacity * 0.99)) return;
      this.unsettled.delete(oldest);
      if (!oldest.isHere) this.removeFromIndex(oldest);
    }
  }

  /** Call it instead of `update()` for an event that has left, and whose record is of no use. */
  forget(event: TrackedEvent): void {
    this.unsettled.delete(event);
    this.displaced.delete(event);
    this.removeFromIndex(event);
  }

  /** Whether this process may still ack the server's message: it is here, or the app acks it manually. */
  mayAck(sequence: number): boolean {
    const event = this.fromServer.get(sequence);
    return event !== undefined && event.state !== 'awaitingRedelivery';
  }

  /** Like `mayAck()`, but false once a manual ack is overdue. */
  holds(sequence: number): boolean {
    const event = this.fromServer.get(sequence);
    return event !== undefined && (event.isHere || (this.mayAck(sequence) && event.isExpected(this.clock.nowMs())));
  }

  /** Whether the server was told to delay the redelivery of its message, and the delay is not over. */
  isDeferred(sequence: number): boolean {
    const failure = this.fromServer.get(sequence)?.failure;
    return failure?.holdsCredit === false && failure.atMs + (failure.deferMs ?? 0) > this.clock.nowMs();
  }

  /** Resolves when the app has acked the events whose handler returned without an ack, which may be never. */
  whenAcked(): Promise<void> {
    return this.acked.wait();
  }

  /** The events that are waiting or running. */
  listHere(): TrackedEvent[] {
    const indexed = [...this.fromServer.values(), ...this.displaced, ...this.fromElsewhere.values()];
    return indexed.filter(({ isHere }) => isHere);
  }

  /** The events whose handler has returned without an ack. */
  listUnacked(): TrackedEvent[] {
    const nowMs = this.clock.nowMs();
    return [...this.unsettled].filter((event) => event.unackedSinceMs !== undefined && event.isExpected(nowMs));
  }

  /** The failed events whose redelivery is expected here, and those that are back after repeated timeouts. */
  listFailed(): FailedEvent[] {
    const nowMs = this.clock.nowMs();
    return [...this.unsettled].filter((event) => isFailed(event, nowMs));
  }

  /** Whether at least `count` failed events take up room in `maxInFlight`. */
  hasFailedInFlight(count: number): boolean {
    if (this.unsettled.size < count) return false;
    const nowMs = this.clock.nowMs();
    let found = 0;
    for (const event of this.unsettled)
      if (isFailed(event, nowMs) && event.failure.holdsCredit && (found += 1) >= count) return true;
    return false;
  }

  private removeFromIndex(event: TrackedEvent): void {
    const index = this.getIndex(event.source);
    const { sequence } = event.message;
    if (index.get(sequence) === event) index.delete(sequence);
  }

  private getIndex({ kind }: Source): SequenceMap<TrackedEvent> {
    return kind === 'delivered' || kind === 'ackedOnArrival' ? this.fromServer : this.fromElsewhere;
  }
}

export type FailedEvent = TrackedEvent & { readonly failure: Failure };

function isFailed(event: TrackedEvent, nowMs: number): event is FailedEvent {
  if (event.failure === undefined || event.unackedSinceMs !== undefined) return false;
  // A job that keeps timing out counts as failed while it runs. Otherwise each run would end its stall before an alert.
  return event.isExpected(nowMs) || (event.isHere && event.keepsTimingOut && event.failure.deferMs === undefined);
}
