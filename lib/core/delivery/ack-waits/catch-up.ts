import type { DriverMessage } from '../../driver/driver.js';
import { redeliveryDelayMs } from '../tracked-event.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * On STAN, an ordered handler waits for the redelivery of an event that has too little of its ack wait left. With steady
 * traffic the next event then has too little left as well, so the handler would stay an ack wait behind indefinitely.
 *
 * The server prefers the member with the fewest unacked events [STAN-ACK-1]. So if the awaited event returns to this
 * instance, the events that have waited behind it are unlikely to move either, and may start with a smaller reserve.
 * A handler that acks after it has returned does not catch up, since a redelivery before its ack would run the event again.
 */
export class CatchUp {
  private readonly awaited = new WeakSet<TrackedEvent>();
  private readonly renewedByMs = new WeakMap<TrackedEvent, number>();
  private returnedAtMs = -Infinity;
  private peerSeenAtMs = -Infinity;
  private lastSequence: number | undefined;
  private acksAfterReturn = false;

  /** Call it when an event may not start before its redelivery. */
  recordWait(event: TrackedEvent): void {
    this.awaited.add(event);
  }

  /** Call it while `known` still has its previous message. */
  recordArrival(message: DriverMessage, known: TrackedEvent | undefined, nowMs: number): void {
    const wasAwaited = known !== undefined && this.awaited.delete(known);
    // A gap in the sequences or in an event's redelivery count is a delivery to another member.
    if (!message.redelivered) {
      if (message.sequence > (this.lastSequence ?? Infinity) + 1) this.peerSeenAtMs = nowMs;
      this.lastSequence = message.sequence;
    } else if (known?.message.redeliveryCount !== message.redeliveryCount - 1) this.peerSeenAtMs = nowMs;
    else if (wasAwaited) this.returnedAtMs = nowMs;
  }

  recordEarlyStart(event: TrackedEvent): void {
    this.renewedByMs.set(event, event.ackDeadlineMs + redeliveryDelayMs);
  }

  /** Whether the event has started ahead of its redelivery, which will give the run a new ack wait. */
  expectsRenewal(event: TrackedEvent, nowMs: number): boolean {
    return nowMs < (this.renewedByMs.get(event) ?? -Infinity);
  }

  recordAck({ state }: TrackedEvent): void {
    if (state !== 'running') this.acksAfterReturn = true;
  }

  /** Whether the event may start with a smaller reserve, since an awaited event has returned after it arrived. */
  appliesTo({ arrivedAtMs, source, tries }: TrackedEvent): boolean {
    return arrivedAtMs < this.returnedAtMs && tries === 0 && source.kind === 'delivered' && !this.acksAfterReturn;
  }

  /** Whether no other member seems to have received anything since the event arrived. */
  isAlone({ arrivedAtMs }: TrackedEvent): boolean {
    return this.peerSeenAtMs < arrivedAtMs;
  }
}
