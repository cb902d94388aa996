import type { DriverMessage } from '../../driver/driver.js';
import type { ClockTimer } from '../../util/clock.js';
import type { EventTable } from '../event-table.js';
import type { DeliveryPipelineSetup } from '../pipeline-setup.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * With `acksOnStart()`, a lost ack makes an event run again in another instance. So a queued event starts only if the server
 * has just sent an event or replied to a ping.
 *
 * Waiting for a confirmation of the ack would not help: if none came, the event could neither run nor be dropped safely.
 */
export class ConnectionCheck {
  private repliedAtMs = -Infinity;
  private minRoundTripMs: number | undefined;
  /** When the first ping without a reply was sent. Arrivals do not reset it, since a connection can fail in one direction. */
  private silentSinceMs: number | undefined;
  private pingTimer: ClockTimer | undefined;

  constructor(
    private readonly setup: Pick<DeliveryPipelineSetup, 'clock' | 'options' | 'ping' | 'isConnected'>,
    private readonly table: EventTable,
    private readonly startReady: () => void,
  ) {}

  /** Whether an ack would reach the server. If that is unknown, it pings, and calls `startReady` later. */
  hasContact({ message }: TrackedEvent, lastArrivalMs: number, nowMs: number): boolean {
    if (this.setup.ping === undefined) return true;
    const validMs = Math.min(Math.max(freshMs, (this.minRoundTripMs ?? 0) * roundTripsPerPing), maxValidMs);
    const isUp = this.silentSinceMs === undefined && this.setup.isConnected?.() !== false;
    if (isUp && (nowMs - lastArrivalMs <= freshMs || nowMs - this.repliedAtMs <= validMs)) return true;
    if (this.pingTimer === undefined) this.ping(message, nowMs);
    return false;
  }

  /** Restarts the silence, since the old connection cannot have delayed the deliveries of the new one. */
  onReconnect(): void {
    if (this.silentSinceMs !== undefined) this.silentSinceMs = this.setup.clock.nowMs();
  }

  /** Whether pings have had no reply for so long that an arrival may have been held up. */
  isSilent(nowMs: number): boolean {
    return nowMs - (this.silentSinceMs ?? Infinity) >= pingIntervalMs * 2;
  }

  /** Shortens the ack waits of the events here, since the server may have sent them when the silence began. */
  private endSilence(): void {
    const sinceMs = this.isSilent(this.repliedAtMs) ? this.silentSinceMs : undefined;
    this.silentSinceMs = undefined;
    if (sinceMs === undefined) return;
    for (const event of this.table.listHere()) event.endAckWait(sinceMs + this.setup.options.ackWaitMs);
  }

  private ping(message: DriverMessage, sentAtMs: number): void {
    const { clock, ping } = this.setup;
    this.silentSinceMs ??= sentAtMs;
    this.pingTimer = clock.startTimer(pingIntervalMs, () => {
      this.checkAgain();
      // No event waits any more, so no further ping would end the silence.
      if (this.pingTimer === undefined) this.silentSinceMs = undefined;
    });
    this.pingTimer.unref();
    void ping?.(message).then((hasReplied) => {
      if (!hasReplied) return;
      this.repliedAtMs = clock.nowMs();
      this.endSilence();
      this.minRoundTripMs = Math.min(this.minRoundTripMs ?? Infinity, this.repliedAtMs - sentAtMs);
      this.checkAgain();
    });
  }

  private checkAgain(): void {
    this.pingTimer?.cancel();
    this.pingTimer = undefined;
    this.startReady();
  }
}

/** An arrival or a reply counts as "just now" for this long. */
export const freshMs = 10;

/** On a slow network a reply counts for longer, or a fast handler would spend most of its time waiting for pings. */
const roundTripsPerPing = 5;
const maxValidMs = 250;

const pingIntervalMs = 250;
