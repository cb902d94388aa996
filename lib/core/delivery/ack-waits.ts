import type { DriverMessage } from '../driver/driver.js';
import { isSharedGroup } from '../options/shared-group.js';
import { getConfiguredAckWaitMs } from '../options/timeout.js';
import { queueMicrotask } from '../util/clock.js';
import { PeriodicTask } from '../util/periodic-task.js';
import { WarningFilter } from '../util/warning-filter.js';
import { getMessageAttributes } from './delivery-event.js';
import type { DeliveryPipelineSetup } from './delivery-event.js';
import type { EventTable } from './event-table.js';
import type { TrackedEvent } from './tracked-event.js';

/**
 * Keeps the runs of a handler within their ack waits, after which another instance may run the same event. If the broker
 * can restart an ack wait, a queued event gets a new one when it starts. Otherwise it starts only if as much is left as
 * the handler's recent runs took.
 */
export class AckWaits {
  private readonly extensions: PeriodicTask;
  /** The time of the socket read that is being dispatched. */
  private readAtMs: number | undefined = undefined;
  private lastReadAtMs = -Infinity;
  /** The last event of that read whose handler finished synchronously. */
  private lastOfRead: TrackedEvent | undefined = undefined;
  /** The events that the last round of extensions has left out. */
  private unextended: ReadonlySet<TrackedEvent> = new Set();
  private slowestRunMs = 0;
  private readonly warnings = new WarningFilter();
  private orderWarnedAtMs = -Infinity;

  constructor(
    private readonly setup: DeliveryPipelineSetup,
    private readonly table: EventTable,
    private readonly scheduler: {
      /** See `Limit.mayOutlastAckWait`. */
      mayOutlastAckWait(): boolean;
      /** Returns the events whose ack wait should run out, so that another instance can take them. */
      shareBacklog(): ReadonlySet<TrackedEvent>;
    },
  ) {
    const { options, clock } = setup;
    const isPunctual = options.timeoutMs !== undefined;
    const intervalMs = Math.min(options.ackWaitMs / extensionsPerAckWait, isPunctual ? maxIntervalMs : Infinity);
    this.extensions = new PeriodicTask({ clock, intervalMs, isPunctual, run: () => this.extendAll() });
  }

  get lastArrivalMs(): number {
    return this.lastReadAtMs;
  }

  /** All events of one socket read arrive at the same time, including those that wait behind synchronous handlers. */
  arrivalMs(): number {
    if (this.readAtMs === undefined) {
      this.lastReadAtMs = this.readAtMs = this.setup.clock.nowMs();
      queueMicrotask(this.endRead);
    }
    return this.readAtMs;
  }

  /** Whether a queued event may start now. */
  leavesTimeToStart(event: TrackedEvent, nowMs: number): boolean {
    return event.ackWaitLeftMs(nowMs) > this.getReserveMs(event, nowMs) && !this.isRetired(event);
  }

  isRetired({ message }: TrackedEvent): boolean {
    return this.setup.isRetired?.(message) === true;
  }

  /** Whether it is certain that the server has not given the event to another member, and will not in the next moment. */
  isHeld(event: TrackedEvent): boolean {
    const { options, clock } = this.setup;
    return event.ackWaitLeftMs(clock.nowMs()) > getConfiguredAckWaitMs(options) * margin;
  }

  /** Call it when a queued event starts. */
  restart(event: TrackedEvent, nowMs: number): void {
    const { options } = this.setup;
    const { pending } = event;
    const hasWaited = event.ackWaitLeftMs(nowMs) < options.ackWaitMs * (1 - margin / 2);
    if (hasWaited && isSharedGroup(options) && pending?.message.restartAckWait?.() === true) pending.extended(nowMs);
  }

  /**
   * Call it after a successful asynchronous run. One that exceeds the ack wait does so whenever it starts. With `version`, a
   * run includes the wait for its predecessor, and the event store keeps a redelivery from running it again.
   */
  recordRun(tookMs: number): void {
    const { ackWaitMs, version } = this.setup.options;
    if (tookMs < ackWaitMs && version === undefined)
      this.slowestRunMs = Math.max(tookMs, this.slowestRunMs * decayPerRun);
  }

  /** If the event's ack wait needs extending, extends all of them until the events are settled, or until `close()`. */
  startExtending(event: TrackedEvent): void {
    if (!event.isSettled() && this.isExtended(event)) this.extensions.start();
  }

  /** Call it when a limit begins to outlast the ack wait, since the events that are waiting may have little of it left. */
  extendNow(): void {
    if (this.extensions.isStarted || !this.scheduler.mayOutlastAckWait()) return;
    this.unextended = new Set(this.table.listHere().filter(({ state }) => state !== 'running'));
    this.extensions.start();
    void this.extensions.runNow();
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
    const { ackWaitMs, reservedMs = 0, singleActive } = this.setup.options;
    const nowMs = this.setup.clock.nowMs();
    const tookMs = ackWaitMs - event.ackWaitLeftMs(nowMs);
    if (tookMs <= reservedMs + (ackWaitMs - reservedMs) * nearAckWait) return;
    if (tookMs <= ackWaitMs || singleActive !== true) this.warnOnce(event.message, tookMs);
    // Once for all handlers that were running during the same stall.
    else if (nowMs - tookMs >= this.orderWarnedAtMs) {
      this.orderWarnedAtMs = nowMs;
      this.warn(event.message, tookMs, { orderAtRisk: true });
    }
  }

  warnOnce(message: DriverMessage, tookMs: number): void {
    if (this.warnings.allows()) this.warn(message, tookMs);
  }

  private isExtended({ pending }: TrackedEvent): boolean {
    return (
      pending?.message.extend !== undefined &&
      (this.setup.extendsAckWait === true || this.scheduler.mayOutlastAckWait())
    );
  }

  /** The failure policy has found that a retry fits if it starts on time. An extended ack wait does not run out. */
  private isAtRisk(event: TrackedEvent, nowMs: number): boolean {
    const { options } = this.setup;
    const { tries, dueAtMs } = event;
    const isTimelyRetry = tries > 0 && nowMs - dueAtMs < (options.ackWaitMs * margin) / 2;
    return !isTimelyRetry && (!this.isExtended(event) || this.unextended.has(event)) && isSharedGroup(options);
  }

  private getReserveMs(event: TrackedEvent, nowMs: number): number {
    const { ackWaitMs, reservedMs, singleActive } = this.setup.options;
    // The next pinned member starts when the ack wait ends. If extensions have failed for this long, the pin may be lost.
    if (singleActive === true) return ackWaitMs / extensionsPerAckWait;
    if (event.tries > 0 && reservedMs !== undefined) return reservedMs;
    if (!this.isAtRisk(event, nowMs)) return 0;
    const marginMs = ackWaitMs * margin;
    const message = event.pending?.message;
    if (message?.restartAckWait !== undefined) return marginMs;
    const lostMs = message?.redelivered === true ? Math.min(lostInHandoverMs, ackWaitMs / 4) : 0;
    return Math.min(this.slowestRunMs + Math.max(marginMs, lostMs), ackWaitMs - marginMs);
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

  private extendAll(): void {
    const shared = this.scheduler.shareBacklog();
    const nowMs = this.setup.clock.nowMs();
    // The server confirms an in-progress ack even if it has just given the event to another member.
    const isTooLate = (event: TrackedEvent): boolean =>
      event.state !== 'running' && event.ackWaitLeftMs(nowMs) <= this.setup.options.ackWaitMs * margin;
    this.unextended = new Set([...shared, ...[...this.unextended].filter((event) => event.isHere && isTooLate(event))]);
    const open = this.table.listHere().filter((event) => !event.isSettled() && this.isExtended(event));
    if (open.length === 0) this.extensions.stop();
    for (const event of open) {
      const { pending } = event;
      // Once its ack wait is over, another member may have the event.
      if (pending === undefined || pending.ackDeadlineMs <= nowMs || this.unextended.has(event)) continue;
      void pending.message.extend?.().then((isExtended) => isExtended && pending.extended(nowMs));
    }
  }
}

/** How long after the end of the ack wait a redelivery may take to arrive. */
export const redeliveryDelayMs = 500;

/** Three extensions per ack wait tolerate the loss of two. */
const extensionsPerAckWait = 3;

/** With `timeoutMs`, the longest time between extensions. A deploy may shorten the ack wait of a running job. */
const maxIntervalMs = 10_000;

/** A handler that takes this fraction of its ack wait is reported as slow. */
const nearAckWait = 0.8;

/** The fraction of an ack wait that is allowed for the network and for pauses of the process. */
const margin = 0.1;

/** STAN starts the ack wait of an event from a leaving member 1.1 s before it redelivers the event [STAN-QUEUE-3]. */
const lostInHandoverMs = 1_250;

/** A slow run counts half as much 23 runs later. */
const decayPerRun = 0.97;
