/**
 * An event has expired if too little of its ack wait is left to start it. These rules say how long it keeps its position
 * ahead of later events:
 *
 * 1. It keeps its position until its redelivery is due, plus the time that the redelivery may take to arrive.
 * 2. The redelivery is due when the ack wait ends. On STAN a resumed durable, a disconnect or a blocked process delays it.
 * 3. The server sends redeliveries before new events. So if other events arrive instead, another member has the event.
 * 4. A lane waits for one more ack wait if none of its events has arrived, since the connection may be down.
 * 5. Without lanes, only a handler with one slot or `'onDelivery'` waits. Once an event has gone to another member, it stops
 *    waiting for two ack waits: no order is left to keep, and two members that both wait might never start anything.
 */
import { acksOnStart } from '../options/ack-mode.js';
import { maxTimerMs } from '../options/bounds.js';
import type { ResolvedSubscriptionOptions } from '../options/subscription.js';
import type { AckWaitPolicy } from './ack-waits/ack-wait-policy.js';
import { redeliveryDelayMs, redeliveryTimeoutMs } from './tracked-event.js';
import type { TrackedEvent } from './tracked-event.js';

/** Computes the waits. The scheduler and the lanes keep the timers. */
export class RedeliveryWait {
  private unorderedUntilMs = -Infinity;
  /** When a wait in the ready queue first timed out. Each start of a run resets it. */
  private missedAtMs = Infinity;

  constructor(
    private readonly options: ResolvedSubscriptionOptions,
    private readonly policy: AckWaitPolicy,
  ) {}

  /** Returns how much longer an expired event stays first in the ready queue, or 0 if it must leave. */
  waitInQueue(event: TrackedEvent, lastArrivalMs: number, nowMs: number): number {
    const dueAtMs = this.getDueInQueueMs(event, nowMs);
    if (dueAtMs === undefined) return 0;
    const leftMs = getLeftMs(dueAtMs, nowMs);
    if (leftMs === 0) {
      // The server's ack wait began before the event arrived, so it ends a little earlier than `dueAtMs`.
      if (lastArrivalMs > Math.min(dueAtMs - redeliveryDelayMs, this.missedAtMs))
        this.unorderedUntilMs = nowMs + redeliveryTimeoutMs(this.options.ackWaitMs);
      this.missedAtMs = Math.min(this.missedAtMs, nowMs);
    }
    if (leftMs === 0 || nowMs < this.unorderedUntilMs) return 0;
    this.policy.onAwaited?.(event);
    return leftMs;
  }

  /**
   * Returns the time until which an expired event blocks its lane, unless `getExtensionMs()` then prolongs the wait.
   * @param lastArrivalMs - when the server last delivered an event of that lane
   */
  waitInLane(event: TrackedEvent, lastArrivalMs: number, nowMs: number): number {
    const { ackWaitMs } = this.options;
    const dueAtMs = (event.pending?.ackDeadlineMs ?? nowMs) + event.postponementMs;
    const isOvertaken =
      this.policy.isShared && lastArrivalMs > Math.max(event.arrivedAtMs, dueAtMs - redeliveryDelayMs);
    this.policy.onAwaited?.(event);
    return dueAtMs + (isOvertaken ? Math.min(redeliveryDelayMs, ackWaitMs) : ackWaitMs);
  }

  /** How much longer a lane waits after its timeout, because of a disconnect or a blocked process; normally 0. */
  getExtensionMs(event: TrackedEvent, nowMs: number): number {
    return getLeftMs(this.policy.getDelayedRedeliveryMs?.(event, nowMs) ?? -Infinity, nowMs);
  }

  recordStart(): void {
    this.missedAtMs = Infinity;
  }

  /** Undefined if the ready queue does not wait for the event. */
  private getDueInQueueMs(event: TrackedEvent, nowMs: number): number | undefined {
    const { options, policy } = this;
    const isOrdered = options.concurrency === 1 || acksOnStart(options);
    if (!isOrdered || options.lane !== undefined) return undefined;
    const delayedMs = policy.getDelayedRedeliveryMs?.(event, nowMs);
    if (!policy.isShared && delayedMs === undefined) return undefined;
    const dueAtMs = nowMs + event.ackWaitLeftMs(nowMs) + (acksOnStart(options) ? event.postponementMs : 0);
    return Math.max(dueAtMs, delayedMs ?? dueAtMs);
  }
}

function getLeftMs(dueAtMs: number, nowMs: number): number {
  return Math.min(Math.max(0, dueAtMs + redeliveryDelayMs - nowMs), maxTimerMs);
}
