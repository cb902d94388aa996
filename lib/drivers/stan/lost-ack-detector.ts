import type { Clock } from '../../core/util/clock.js';

/** A leader election loses the acks of its last second, so one or two lost acks prove nothing [STAN-FO-4]. */
const maxLostAcks = 3;

/**
 * Detects that the server ignores the acks of a subscription [STAN-FO-10]: it redelivers an event in three consecutive
 * ack waits, although each delivery was acked. All acks are lost in that case, so tracking one event is enough.
 */
export class LostAckDetector {
  private sequence = 0;
  private lostAckCount = 0;
  private isAcked = false;
  private ackedAtMs = -Infinity;
  private redeliveredAtMs = -Infinity;

  constructor(
    private readonly ackWaitMs: number,
    private readonly clock: Pick<Clock, 'nowMs'>,
  ) {}

  /** Call for the ack of a redelivered event. Switches to that event if the tracked event's ack has worked. */
  recordAck(sequence: number): void {
    const nowMs = this.clock.nowMs();
    if (this.isExpired(nowMs)) {
      this.sequence = sequence;
      this.lostAckCount = 0;
    }
    if (sequence !== this.sequence) return;
    this.isAcked = true;
    this.ackedAtMs = nowMs;
  }

  /** Returns true if this redelivery shows that acks are ignored. */
  recordRedelivery(sequence: number): boolean {
    if (sequence !== this.sequence || !this.isAcked) return false;
    const nowMs = this.clock.nowMs();
    if (this.isExpired(nowMs)) return false;
    // A process that was suspended reads several redeliveries at once, which were all sent before its ack.
    if (nowMs - this.redeliveredAtMs < this.ackWaitMs / 2) return false;
    this.redeliveredAtMs = nowMs;
    this.isAcked = false;
    this.lostAckCount += 1;
    return this.lostAckCount >= maxLostAcks;
  }

  private isExpired(nowMs: number): boolean {
    return nowMs - this.ackedAtMs > 2 * this.ackWaitMs;
  }
}
