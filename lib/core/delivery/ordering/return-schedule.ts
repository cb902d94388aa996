import type { Clock } from '../../util/clock.js';

/**
 * Chooses the nak delays for the events that one key sends back. The events are redelivered one by one, at about the
 * rate that the key can use, so a larger backlog takes longer but causes no more redeliveries per second. Each instance
 * has its own schedule, so two instances cause up to twice the redeliveries.
 */
export class ReturnSchedule {
  private lastAtMs = -Infinity;
  /** The runs that have started since `countedFromMs`. */
  private startCount = 0;
  private countedFromMs: number;

  constructor(private readonly setup: ReturnScheduleSetup) {
    this.countedFromMs = setup.clock.nowMs();
  }

  /** Whether an event has yet to return. */
  get isActive(): boolean {
    return this.lastAtMs > this.setup.clock.nowMs();
  }

  recordStart(): void {
    this.startCount += 1;
  }

  /** Schedules one more event, and returns its delay. */
  next({ waitingCount, throttledMs, activeKeys }: KeyBacklog): number {
    const { clock, perSecond, ackWaitMs } = this.setup;
    const nowMs = clock.nowMs();
    const usable = this.measureRate(nowMs) * headroom;
    const minRate = (perSecond === undefined ? minTotalRate : maxTotalPerSecond) / activeKeys;
    const rate = Math.min(Math.max(usable, minRate), perSecond ?? Infinity);
    // The key needs no redelivery until its waiting events have run.
    const neededInMs = Math.min((waitingCount / usable) * 1_000, ackWaitMs, maxFirstDelayMs);
    this.lastAtMs = Math.max(
      this.lastAtMs + 1_000 / rate,
      nowMs + Math.max(neededInMs, Math.min(throttledMs, maxThrottledMs), 1),
    );
    return Math.ceil(this.lastAtMs / batchMs) * batchMs - nowMs;
  }

  /** Runs per second in about the last `measuredMs`. It errs on the high side while the key is new. */
  private measureRate(nowMs: number): number {
    const elapsedMs = Math.max(1, nowMs - this.countedFromMs);
    const rate = ((this.startCount + 1) * 1_000) / elapsedMs;
    if (elapsedMs > measuredMs) {
      this.startCount *= measuredMs / elapsedMs;
      this.countedFromMs = nowMs - measuredMs;
    }
    return rate;
  }
}

interface ReturnScheduleSetup {
  readonly clock: Clock;
  readonly perSecond: number | undefined;
  readonly ackWaitMs: number;
}

interface KeyBacklog {
  /** The key's events that wait in this instance. */
  readonly waitingCount: number;
  readonly throttledMs: number;
  /** The keys with events on the server, this one included. */
  readonly activeKeys: number;
}

/** A nak delay cannot be shortened, so the schedule allows for runs that become faster. */
const headroom = 2;

/** The minimum redeliveries per second of all keys together. Slow runs may be due to an outage, which can end at any time. */
const minTotalRate = 100;

/** Keys with `perSecond` get redeliveries at that rate however slow their runs are, up to this total for all keys. */
const maxTotalPerSecond = 1_000;

/** An operator may end a throttle early. */
const maxThrottledMs = 300_000;

const maxFirstDelayMs = 30_000;
const measuredMs = 5_000;

/** The server scans all unacked events whenever one is due. Source: nats-server 2.15.2 server/consumer.go (checkPending). */
const batchMs = 1_000;
