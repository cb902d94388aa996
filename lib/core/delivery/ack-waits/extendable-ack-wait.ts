import type { DriverMessage, ReleasedEvent } from '../../driver/driver.js';
import type { LimitChain } from '../../limits/limit-chain.js';
import { acksOnStart } from '../../options/ack-mode.js';
import { isOneAtATimeMember } from '../../options/shared-group.js';
import { PeriodicTask } from '../../util/periodic-task.js';
import { AckWaitPolicy } from './ack-wait-policy.js';
import type { Redelivery } from './ack-wait-policy.js';
import type { DeliveryPipelineSetup } from '../pipeline-setup.js';
import type { EventTable } from '../event-table.js';
import { maySendBack } from '../ordering/key-queues.js';
import type { TrackedEvent } from '../tracked-event.js';

/**
 * The policy for a broker with in-progress acks and naks.
 *
 * An event that waits for a slot is normally shared by letting its ack wait run out. If it returns here, it has kept its
 * position. There are three exceptions:
 * - With `perKey` it is nakked, since it would otherwise block the queue of its key.
 * - A long job without retry records would use up `maxDeliveries` that way. So it is extended until another instance has
 *   a free slot, and then released, together with the count of its deliveries that ran no handler.
 * - A surplus (events fetched only to be sorted) is released in the same way, as soon as another instance waits for work.
 */
export class ExtendableAckWait extends AckWaitPolicy {
  /**
   * Whether running events get in-progress acks. A redelivery would start a job twice, skip a step of `backoffMs`, or
   * break the order of `singleActive`. With `acksOnStart()`, only waiting events get them, to keep their order.
   */
  private readonly keepsRuns: boolean;
  private readonly extensions: PeriodicTask;
  private readonly surplusChecks: PeriodicTask;
  /** The events that the last round of extensions has left out. */
  private unextended: ReadonlySet<TrackedEvent> = new Set();
  /** The events that other instances have released, by sequence, oldest first. */
  private readonly released = new Map<number, ReleasedEvent>();

  constructor(
    setup: DeliveryPipelineSetup,
    private readonly table: EventTable,
    private readonly getBacklog: () => Backlog,
  ) {
    super(setup);
    const { options, clock, allowsLongRuns = false, isCronJob = false } = setup;
    const { timeoutMs, backoffMs, singleActive, ackWaitMs, rateLimit, perKey } = options;
    this.keepsRuns =
      allowsLongRuns || isCronJob || acksOnStart(options) || (timeoutMs ?? backoffMs ?? singleActive) !== undefined;
    const intervalMs = Math.min(ackWaitMs / extensionsPerAckWait, timeoutMs === undefined ? Infinity : maxIntervalMs);
    // A test's clock would jump to the end of the job, or to the next run of a rate, and so past the ack wait.
    const isPunctual = timeoutMs !== undefined || typeof rateLimit === 'object' || perKey?.perSecond !== undefined;
    this.extensions = new PeriodicTask({ clock, intervalMs, isPunctual, run: () => this.extendAll() });
    this.surplusChecks = new PeriodicTask({ clock, intervalMs: surplusCheckMs, run: () => this.releaseSurplus() });
  }

  /** An event can wait longer than its ack wait in the queue of its key, or for a rate limit. */
  isExtending(): boolean {
    return this.keepsRuns || this.setup.options.perKey !== undefined || this.getBacklog().limits.mayOutlastAckWait;
  }

  override countEarlierFailures(event: TrackedEvent): number {
    return this.setup.retryRecords?.countFailures(event) ?? super.countEarlierFailures(event);
  }

  /** A short delay is spent in this process, since each nak would cost a delivery. The limit only bounds memory. */
  holdDeferred({ message }: TrackedEvent, heldCount: number): boolean {
    const { maxInFlight } = this.setup.options;
    if (message.releaseCredit === undefined || !this.isShared || maxInFlight === 1) return true;
    if (heldCount >= maxInFlight * maxHeldWindows) return false;
    message.releaseCredit();
    return true;
  }

  leaveFailed({ message }: TrackedEvent, delayMs: number | undefined): Redelivery {
    const { options } = this.setup;
    // The failed events of one key must not fill the window while their ack wait runs.
    const nakMs = delayMs ?? (options.perKey === undefined ? undefined : options.ackWaitMs);
    // A nak releases credit, which would let the next event overtake this one.
    const keepsOrder = delayMs !== undefined && isOneAtATimeMember(options);
    const isNakked = nakMs !== undefined && !keepsOrder && message.retryAfter?.(nakMs) === true;
    // Outside of a queue group, and with `singleActive`, the server's own limit counts nakked events too.
    return { isDelayedByServer: isNakked, holdsCredit: !isNakked || !this.isShared };
  }

  leaveInterrupted({ message }: TrackedEvent): void {
    if (this.isShared) message.retryAfter?.(0);
  }

  /** If another instance has released the event, adopts its count of the deliveries that ran no handler. */
  adoptDiscounted(event: TrackedEvent): void {
    if (this.released.size === 0) return;
    const { sequence, timestampNs } = event.message;
    const released = this.released.get(sequence);
    this.released.delete(sequence);
    if (released?.timestampNs === timestampNs) event.discountUpTo(released.renewals);
  }

  /** Starts the periodic in-progress acks, if the event needs them. */
  startExtending(event: TrackedEvent): void {
    if (this.needsExtending(event)) this.extensions.start();
  }

  /** Gives an event that has queued a full ack wait for its run. */
  restartAckWait(event: TrackedEvent, nowMs: number): void {
    const { pending } = event;
    const hasWaited = event.ackWaitLeftMs(nowMs) < this.setup.options.ackWaitMs - this.marginMs / 2;
    if (hasWaited && this.isShared && pending?.message.restartAckWait?.() === true) pending.extended(nowMs);
  }

  /** A delayed nak would have avoided this delivery, so it must not use up `maxDeliveries`. */
  onEarlyRedelivery(event: TrackedEvent): void {
    event.discount();
  }

  /** Makes the server redeliver these messages at once, in this order. */
  release(messages: readonly DriverMessage[]): void {
    for (const message of messages) message.release?.();
  }

  onReleasedByPeer(events: readonly ReleasedEvent[]): void {
    for (const event of events) this.released.set(event.sequence, event);
    // Most of them are delivered to other instances, and so are never removed.
    for (const sequence of this.released.keys()) {
      if (this.released.size <= maxReleased) return;
      this.released.delete(sequence);
    }
  }

  /** Extends at once, since the waiting events may have little of their ack wait left. */
  onThrottle(): void {
    if (this.extensions.isStarted || !this.isExtending()) return;
    this.unextended = new Set(this.table.listHere().filter(({ state }) => state !== 'running'));
    this.extensions.start();
    void this.extensions.runNow();
  }

  /** Extends at once, since detecting the silent connection may have used up most of an ack wait. */
  onReconnect(): void {
    if (acksOnStart(this.setup.options))
      for (const event of this.table.listHere())
        event.endAckWait(event.ackDeadlineMs - Math.max(0, lostInRestartMs - this.marginMs / 2));
    void this.extensions.runNow();
  }

  /**
   * A restarted instance counts earlier releases as failed deliveries. So a surplus is not shared if that could use up
   * `maxDeliveries`.
   */
  get mayShareSurplus(): boolean {
    const { maxDeliveries = Infinity, sparesOutages } = this.setup.options;
    return maxDeliveries === Infinity || sparesOutages === true || this.setup.retryRecords !== undefined;
  }

  /** Offers the queued events to the other instances, until the queue is empty. */
  shareSurplus(): void {
    if (this.mayShareSurplus) this.surplusChecks.start();
  }

  close(): void {
    this.surplusChecks.stop();
    this.extensions.stop();
  }

  protected getRequiredMs(event: TrackedEvent, nowMs: number): number {
    const { ackWaitMs, singleActive } = this.setup.options;
    // The next pinned member starts when the ack wait ends. If extensions have failed for this long, the pin may be lost.
    if (singleActive === true) return ackWaitMs / extensionsPerAckWait;
    if (acksOnStart(this.setup.options)) return this.marginMs;
    const isExtended = this.isExtending() && !this.unextended.has(event);
    // The in-progress ack of `restartAckWait()` has to reach the server in time.
    return !this.isShared || isExtended || this.isTimelyRetry(event, nowMs) ? 0 : this.marginMs;
  }

  private needsExtending(event: TrackedEvent): boolean {
    return !event.isSettled() && this.isExtending() && event.pending?.message.extend !== undefined;
  }

  private extendAll(): void {
    const shared = this.shareBacklog();
    const nowMs = this.setup.clock.nowMs();
    // The server confirms an in-progress ack even if it has just given the event to another member.
    const isTooLate = (event: TrackedEvent): boolean => event.state !== 'running' && !this.isHeld(event);
    this.unextended = new Set([...shared, ...[...this.unextended].filter((event) => event.isHere && isTooLate(event))]);
    const open = this.table.listHere().filter((event) => this.needsExtending(event));
    if (open.length === 0) this.extensions.stop();
    for (const event of open) {
      const { pending } = event;
      // Once its ack wait is over, another member may have the event.
      if (pending === undefined || pending.ackDeadlineMs <= nowMs || this.unextended.has(event)) continue;
      void pending.message.extend?.().then((isExtended) => {
        // A late confirmation does not show that the in-progress ack arrived in time.
        if (isExtended && (!acksOnStart(this.setup.options) || this.isHeld(event))) pending.extended(nowMs);
      });
    }
  }

  /** Returns the events whose ack wait should run out. */
  private shareBacklog(): readonly TrackedEvent[] {
    const { options, retryRecords } = this.setup;
    if (!this.isShared || this.waitsForLongLimit()) return [];
    if (this.keepsRuns && retryRecords === undefined) void this.releaseToIdlePeer();
    else if (options.perKey === undefined) return this.getBacklog().listReady();
    else this.sendBack(this.listOverdue());
    return [];
  }

  /** Whether the ready events wait for a limit that may outlast their ack wait, rather than for a slot. */
  private waitsForLongLimit(): boolean {
    const backlog = this.getBacklog();
    const { isThrottled, next } = backlog.limits;
    const hasSlot = backlog.runningCount() < this.setup.options.concurrency;
    return isThrottled || (hasSlot && next?.mayOutlastAckWait === true && backlog.listReady().length > 0);
  }

  private async releaseToIdlePeer(): Promise<void> {
    const peers = this.setup.getPeers?.();
    if (peers === undefined || this.listOverdue().length === 0 || !(await peers.hasIdleMember())) return;
    if (!this.waitsForLongLimit()) this.handOver(this.listOverdue());
  }

  private async releaseSurplus(): Promise<void> {
    if (!this.table.listHere().some(({ state }) => state === 'queued')) this.surplusChecks.stop();
    if (this.waitsForLongLimit() || this.listOverdue(surplusCheckMs / 2).length === 0) return;
    // Release the newest events too, or they would overtake the rest of their lane.
    if ((await this.setup.hasWaitingMember?.()) === true) this.handOver(this.listOverdue(-Infinity));
  }

  private handOver(events: readonly TrackedEvent[]): void {
    if (events.length === 0) return;
    // The delivery that ends now has run no handler either.
    for (const event of events) event.discount();
    this.setup.getPeers?.()?.announceRelease(
      events.map(({ message: { sequence, timestampNs }, discounted }) => ({
        sequence,
        timestampNs,
        renewals: discounted,
      })),
    );
    this.sendBack(events);
  }

  /** Omits events whose ack wait is over, since a nak could take them from another instance. */
  private listOverdue(maxWaitMs = this.setup.options.ackWaitMs / 2): TrackedEvent[] {
    const nowMs = this.setup.clock.nowMs();
    const isOverdue = (event: TrackedEvent): boolean =>
      maySendBack(event) && nowMs - event.arrivedAtMs > maxWaitMs && event.ackWaitLeftMs(nowMs) > 0;
    return this.getBacklog().listWaitingForSlot().filter(isOverdue);
  }

  /** The server redelivers in the order of the naks, so each lane and key keeps its order. */
  private sendBack(events: readonly TrackedEvent[]): void {
    if (events.length === 0) return;
    this.release(events.map(({ message }) => message));
    this.getBacklog().dropNakked(events);
  }
}

/** The part of the scheduler that the policy needs. */
export interface Backlog {
  readonly limits: Pick<LimitChain, 'mayOutlastAckWait' | 'isThrottled' | 'next'>;
  runningCount(): number;
  /** The events whose lane or key allows them to start, in order. */
  listReady(): TrackedEvent[];
  /** The ready events, followed by the events that wait behind them in their lane, or for a slot of their key. */
  listWaitingForSlot(): TrackedEvent[];
  /** Ends the deliveries of waiting events that were nakked. */
  dropNakked(events: readonly TrackedEvent[]): void;
}

/** Three extensions per ack wait tolerate the loss of two. */
const extensionsPerAckWait = 3;

/**
 * With `timeoutMs`, the longest time between extensions. By default it takes up to 20 s to notice a silent connection, which
 * leaves 5 s of the ack wait to reconnect. A deploy may also shorten the ack wait of a running job.
 */
const maxIntervalMs = 5_000;

/** How many deferred events wait in the process, as a multiple of `maxInFlight`. Further ones wait on the server. */
const maxHeldWindows = 16;

/**
 * The server stores the start of an ack wait in whole seconds, so a restart shortens it. The default margin covers that.
 * Source: nats-server 2.15.2 server/store.go (encodeConsumerState).
 */
const lostInRestartMs = 1_000;

const surplusCheckMs = 1_000;

const maxReleased = 10_000;
