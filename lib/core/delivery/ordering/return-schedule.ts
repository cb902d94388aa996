import type { Clock } from '../../util/clock.js';

/**
 * Decides when the events that one key sends back to the server return. They return one after the other, at about the
 * rate that the key can use, so a larger backlog takes longer but causes no more redeliveries per second.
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
    // No event is needed until those that wait here have run.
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

/** An event cannot be recalled, so the schedule allows for runs that become faster. */
const headroom = 2;

/** Returns per second that the active keys share however slow their runs are, since an outage may end at any time. */
const minTotalRate = 100;

/** Replaces `minTotalRate` for keys with `perSecond`, which is the better estimate until there are many of them. */
const maxTotalPerSecond = 1_000;

/** An operator may end a throttle early. */
const maxThrottledMs = 300_000;

const maxFirstDelayMs = 30_000;
const measuredMs = 5_000;

/** The server scans all unacked events whenever one is due. Source: nats-server 2.15.2 server/consumer.go (checkPending). */
const batchMs = 1_000;
