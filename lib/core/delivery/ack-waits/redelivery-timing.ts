import type { DriverMessage } from '../../driver/driver.js';
import { nsPerMs } from '../../util/clock.js';
import type { DeliveryPipelineSetup } from '../pipeline-setup.js';
import { redeliveryDelayMs } from '../tracked-event.js';
import type { TrackedEvent } from '../tracked-event.js';

/** Estimates when STAN will send a delayed redelivery, and how much of its ack wait a message has lost when it arrives. */
export class RedeliveryTiming {
  private reconnectedAtMs = -Infinity;
  private newSessionAtMs = -Infinity;
  private readonly lateByMs = new WeakMap<TrackedEvent, number>();

  constructor(
    private readonly setup: DeliveryPipelineSetup,
    private readonly marginMs: number,
  ) {}

  onReconnect(isNewSession: boolean): void {
    this.reconnectedAtMs = this.setup.clock.nowMs();
    if (isNewSession) this.newSessionAtMs = this.reconnectedAtMs;
  }

  /**
   * A redelivery that fell due while the connection was down is lost, and the next one is due within an ack wait of the
   * reconnect. A new session gets its redeliveries at once, or not at all. After the process was blocked, the redelivery may
   * still be in the socket.
   */
  getDelayedRedeliveryMs(event: TrackedEvent, nowMs: number): number | undefined {
    if (event.source.kind !== 'delivered') return undefined;
    const { ackWaitMs } = this.setup.options;
    const { ackDeadlineMs, postponementMs, unreadMs } = event;
    const isDown = this.setup.isConnected?.() === false;
    if ((isDown ? nowMs : this.reconnectedAtMs) >= ackDeadlineMs - redeliveryDelayMs) {
      if (event.arrivedAtMs < this.newSessionAtMs) return this.newSessionAtMs;
      // The limit keeps a flapping connection from prolonging the wait for an event that another member has taken.
      const limitMs = ackDeadlineMs + postponementMs + Math.max(ackWaitMs, maxDisconnectMs) + ackWaitMs;
      return Math.min(isDown ? nowMs : this.reconnectedAtMs + ackWaitMs, limitMs);
    }
    const blockedMs = unreadMs + this.getBlockedMs(nowMs);
    return blockedMs > 0 ? ackDeadlineMs + postponementMs + blockedMs : undefined;
  }

  /** How much of its ack wait had elapsed when the event arrived, if it was redelivered to the same member. */
  getLateByMs(event: TrackedEvent): number | undefined {
    return this.lateByMs.get(event);
  }

  recordArrival(message: DriverMessage, known: TrackedEvent | undefined, nowMs: number): ArrivalTiming {
    const unreadMs = this.getUnreadMs(message, known, nowMs);
    return { unreadMs, isOverdue: known !== undefined && this.recordRedelivery(known, message, nowMs - unreadMs) };
  }

  /**
   * How long a message may have waited in the socket of a blocked process. The wait began at the latest of three times:
   * the start of the block, the event's timestamp, and the end of its previous ack wait.
   */
  private getUnreadMs({ timestampNs }: DriverMessage, known: TrackedEvent | undefined, nowMs: number): number {
    const blockedMs = this.getBlockedMs(nowMs);
    if (blockedMs === 0) return 0;
    const { clock } = this.setup;
    const storedAtMs = clock.nowMs() - (clock.epochMs() - timestampNs / nsPerMs);
    return Math.max(0, nowMs - Math.max(nowMs - blockedMs, storedAtMs, known?.ackDeadlineMs ?? -Infinity));
  }

  /** For how long the process has not read its sockets; normally 0. */
  private getBlockedMs(nowMs: number): number {
    const blockedMs = nowMs - (this.setup.getReadUpToMs?.() ?? nowMs);
    return blockedMs > minBlockedMs ? blockedMs : 0;
  }

  /**
   * A redelivery to the same member adds an ack wait to the previous deadline, however late it is [STAN-ACK-13]. So after a
   * resume, a restart or a missed timer, the server may pass the event to another member at any moment. Returns true if so.
   */
  private recordRedelivery(event: TrackedEvent, message: DriverMessage, sentAtMs: number): boolean {
    const { options } = this.setup;
    const previous = event.message;
    // The count belongs to the group, so a gap in it means that another member has had the event.
    if (message.isResumed === true || message.redeliveryCount > previous.redeliveryCount + 1) {
      this.lateByMs.delete(event);
      return false;
    }
    const measuredMs = (this.lateByMs.get(event) ?? getHandoverLossMs(event)) - event.ackWaitLeftMs(sentAtMs);
    // A restart resets the count, redelivers early, and derives the deadline from the time of the publish.
    const isRestarted = message.redeliveryCount <= previous.redeliveryCount || measuredMs < -this.marginMs;
    const lateByMs = previous.isResumed === true || isRestarted ? Infinity : Math.max(0, measuredMs);
    this.lateByMs.set(event, lateByMs);
    return lateByMs > options.ackWaitMs * maxLateShare;
  }
}

export interface ArrivalTiming {
  /** See `TrackedEvent.unreadMs`. */
  readonly unreadMs: number;
  /** Whether the server may pass the event to another member at any moment. */
  readonly isOverdue: boolean;
}

export const onTime: ArrivalTiming = { unreadMs: 0, isOverdue: false };

/** How much of its ack wait may have elapsed before the event arrived. */
export function getHandoverLossMs({ pending }: TrackedEvent): number {
  return pending?.message.redelivered === true ? lostInHandoverMs : 0;
}

/**
 * When a member leaves, STAN backdates the new ack wait of its events by 1,000 ms, and redelivers them within about 100
 * ms [STAN-QUEUE-3]. The other 150 ms are a margin.
 */
const lostInHandoverMs = 1_250;

/** An event that has lost more of its ack wait than this would rarely get a slot in the rest. */
const maxLateShare = 2 / 3;

/** Well above the interval at which `watchSocketReads()` samples. */
const minBlockedMs = 250;

/** With the default ping options, no session survives a longer disconnect. */
const maxDisconnectMs = 30_000;
