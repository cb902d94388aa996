import type { Clock } from '../util/clock.js';
import { PeriodicTask } from '../util/periodic-task.js';
import type { PublishEntry, PublishQueue } from './publish-queue.js';

/** Silence is measured in ticks of a timer, so that publishes and acks need not read the clock. */
const ticksPerTimeout = 4;

/** Timeouts to wait before each probe; the last value applies to all further ones. */
const probeBackoff = [1, 1, 2, 4, 8] as const;

/** While the whole server is silent, the wait is this many times longer. */
const silentServerFactor = 3;

export interface AckMonitorSetup {
  readonly clock: Clock;
  readonly queue: PublishQueue;
  readonly ackTimeoutMs: number;
  /** Sends the oldest publish again; returns the number of the attempt, or `undefined` if it cannot be sent now. */
  readonly sendProbe: () => number | undefined;
  /** False if the whole server is silent and another queue is already probing it. */
  readonly isSuspicious: () => boolean;
  /** Called whenever probing begins. */
  readonly onProbing: () => void;
}

/**
 * Detects missing acks on a working connection, and finds out whether the attempts in flight were lost.
 *
 * If the oldest publish has had no ack for `ackTimeoutMs`, it alone is resent as a probe, and all others wait for the
 * result. The server acks in the order of arrival. If it was only slow, it acks the earlier attempts first, and only
 * the probe was sent twice. If it acks the probe first, the earlier attempts were lost. Probes without a reply back
 * off.
 */
export class AckMonitor {
  private readonly ticks: PeriodicTask;
  private probing = false;
  /** The number of the first probe; all other attempts in flight are older. */
  private firstProbe = Infinity;
  private probeCount = 0;
  private watched: PublishEntry | undefined;
  private quietTicks = 0;
  /** The server rejected the last attempt, so it is reachable, and probes need no backoff. */
  private wasProbeRejected = false;

  constructor(private readonly setup: AckMonitorSetup) {
    const intervalMs = Math.max(1, Math.ceil(setup.ackTimeoutMs / ticksPerTimeout));
    this.ticks = new PeriodicTask({ clock: setup.clock, intervalMs, run: () => this.onTick() });
  }

  /** True while only probes may be sent. */
  get isProbing(): boolean {
    return this.probing;
  }

  /** True if no ack has come for at least one tick. */
  get isQuiet(): boolean {
    return this.quietTicks > 0;
  }

  /** Call it after an attempt. */
  watch(): void {
    this.ticks.start();
  }

  /** Call it after a transient rejection: probes after one tick, then once per timeout. */
  suspect(): void {
    this.wasProbeRejected = true;
    if (this.probing) return;
    this.probing = true;
    this.quietTicks = ticksPerTimeout - 1;
    this.watch();
    this.setup.onProbing();
  }

  /** Probes immediately. Call it when attempts in flight may be lost, such as after the server was silent. */
  probeNow(): void {
    if (this.setup.queue.sentCount === 0) return;
    this.probeCount = 0;
    this.probe();
    this.watch();
  }

  /** Whether this ack proves that all unacked attempts before the probe are lost. If so, the probing ends. */
  provesLoss(attemptNumber: number): boolean {
    if (attemptNumber < this.firstProbe) return false;
    this.reset();
    return true;
  }

  /** Call it after a publish has timed out. That is no progress: a series of timeouts must not postpone the next probe. */
  onExpired(entry: PublishEntry): void {
    if (this.watched === entry) this.watched = this.setup.queue.oldest;
  }

  /** Call it after a reconnect, which resends everything anyway, or when nothing is in flight. */
  reset(): void {
    this.probing = false;
    this.wasProbeRejected = false;
    this.firstProbe = Infinity;
    this.probeCount = 0;
    this.quietTicks = 0;
    this.watched = undefined;
  }

  stop(): void {
    this.ticks.stop();
  }

  private onTick(): void {
    if (this.setup.queue.sentCount === 0) {
      this.ticks.stop();
      this.reset();
      return;
    }
    this.countQuiet();
    if (this.quietTicks < this.allowedTicks) return;
    if (this.quietTicks >= this.allowedTicks * silentServerFactor || this.setup.isSuspicious()) this.probe();
  }

  private countQuiet(): void {
    const { oldest } = this.setup.queue;
    const hasMoved = oldest !== this.watched;
    this.watched = oldest;
    if (hasMoved && !this.awaitsFirstProbe) this.quietTicks = 0;
    else this.quietTicks += 1;
  }

  /** True after a rejection: the first probe follows at the next tick, regardless of acks. */
  private get awaitsFirstProbe(): boolean {
    return this.probing && this.probeCount === 0;
  }

  private get allowedTicks(): number {
    if (this.wasProbeRejected) return ticksPerTimeout;
    const factor = probeBackoff[Math.min(this.probeCount, probeBackoff.length - 1)] ?? 1;
    return ticksPerTimeout * factor;
  }

  private probe(): void {
    const isFirst = !this.probing;
    this.probing = true;
    this.wasProbeRejected = false;
    const attemptNumber = this.setup.sendProbe();
    if (attemptNumber !== undefined) {
      this.firstProbe = Math.min(this.firstProbe, attemptNumber);
      this.probeCount += 1;
      this.quietTicks = 0;
      this.watched = this.setup.queue.oldest;
    }
    if (isFirst) this.setup.onProbing();
  }
}
