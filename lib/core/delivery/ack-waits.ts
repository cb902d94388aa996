import { queueMicrotask } from '../clock.js';
import type { DriverMessage } from '../driver/driver.js';
import { PeriodicTask } from '../periodic-task.js';
import { getMessageAttributes } from './delivery-event.js';
import type { DeliveryPipelineSetup } from './delivery-event.js';
import type { EventTable } from './event-table.js';
import type { TrackedEvent } from './tracked-event.js';

/** Times the ack waits of a handler's events, extends them if the broker can, and warns when they run out. */
export class AckWaits {
  private readonly extensions: PeriodicTask;
  /** The time of the socket read that is being dispatched. */
  private readAtMs: number | undefined = undefined;
  /** The last event of that read whose handler finished synchronously. */
  private lastOfRead: TrackedEvent | undefined = undefined;
  private hasWarned = false;
  private orderWarnedAtMs = -Infinity;

  constructor(
    private readonly setup: DeliveryPipelineSetup,
    private readonly table: EventTable,
  ) {
    const intervalMs = setup.options.ackWaitMs / extensionsPerAckWait;
    this.extensions = new PeriodicTask({ clock: setup.clock, intervalMs, run: () => this.extendAll() });
  }

  /** All events of one socket read arrive at the same time, including those that wait behind synchronous handlers. */
  arrivalMs(): number {
    if (this.readAtMs === undefined) {
      this.readAtMs = this.setup.clock.nowMs();
      queueMicrotask(this.endRead);
    }
    return this.readAtMs;
  }

  /** Extends ack waits until all events are settled, or until `close()`. */
  startExtending(): void {
    this.extensions.start();
  }

  close(): void {
    this.extensions.stop();
  }

  /** Call it at the end of a run. */
  check(event: TrackedEvent): void {
    if (event.source.kind !== 'delivered') return;
    if (event.arrivedAtMs === this.readAtMs) {
      // The last event of a read has waited longest, so only it is checked.
      this.lastOfRead = event;
      return;
    }
    const { ackWaitMs } = this.setup.options;
    const nowMs = this.setup.clock.nowMs();
    const tookMs = ackWaitMs - event.ackWaitLeftMs(nowMs);
    if (tookMs <= ackWaitMs * nearAckWait) return;
    if (tookMs <= ackWaitMs || event.message.release === undefined) this.warnOnce(event.message, tookMs);
    // Once for all handlers that were running during the same stall.
    else if (nowMs - tookMs >= this.orderWarnedAtMs) {
      this.orderWarnedAtMs = nowMs;
      this.warn(event.message, tookMs, { orderAtRisk: true });
    }
  }

  warnOnce(message: DriverMessage, tookMs: number): void {
    if (this.hasWarned) return;
    this.hasWarned = true;
    this.warn(message, tookMs);
  }

  private warn(message: DriverMessage, tookMs: number, more?: { readonly orderAtRisk: true }): void {
    const timing = { tookMs: Math.round(tookMs), ackWaitMs: this.setup.options.ackWaitMs };
    this.setup.emit({ type: 'ackWaitNear', ...getMessageAttributes(this.setup, message), ...timing, ...more });
  }

  private readonly endRead = (): void => {
    const event = this.lastOfRead;
    this.readAtMs = undefined;
    this.lastOfRead = undefined;
    if (event !== undefined) this.check(event);
  };

  /** Waiting events are included, or the server could redeliver them to another process before they start. */
  private extendAll(): void {
    const nowMs = this.setup.clock.nowMs();
    const open = this.table.listHere().filter((event) => !event.isSettled());
    if (open.length === 0) this.extensions.stop();
    for (const event of open) {
      // Once its ack wait is over, another member may have the event.
      if (event.ackWaitLeftMs(nowMs) <= 0) continue;
      void event.message.extend?.().then((isExtended) => isExtended && event.extended(nowMs));
    }
  }
}

/** Three extensions per ack wait tolerate the loss of two. */
const extensionsPerAckWait = 3;

/** A handler that takes this fraction of its ack wait is reported as slow. */
const nearAckWait = 0.8;
