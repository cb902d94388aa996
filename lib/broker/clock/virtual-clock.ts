import { nsPerMs } from '../../core/util/clock.js';
import { BrokerOptionError } from '../base/errors.js';
import { attempt } from './clock.js';
import type { Clock, ClockTimer, TimerPurpose } from './clock.js';

/** An advance up to this long stops for every liveness check, so that a test can count heartbeats. */
const maxExactAdvanceMs = 15 * 60_000;

/**
 * A clock that only moves when it is advanced. Timers fire in order of due time, then of creation, and each callback
 * sees its own due time.
 */
export class VirtualClock implements Clock {
  private timers: VirtualTimer[] = [];
  private sorted = true;
  private started = 0;
  private paused = false;
  private readonly originMs = Date.now();
  private currentMs = this.originMs;
  /** Two messages of one virtual moment still get distinct, rising timestamps. */
  private ticksNs = 0n;

  /** `onFailure` receives the errors of callbacks. */
  constructor(private readonly onFailure: (thrown: unknown) => void) {}

  nowMs(): number {
    return this.currentMs;
  }

  /** The sum of all advances so far. */
  get advancedMs(): number {
    return this.currentMs - this.originMs;
  }

  nowNs(): bigint {
    if (this.ticksNs < 999_999n) this.ticksNs += 1n;
    return BigInt(Math.floor(this.currentMs)) * BigInt(nsPerMs) + this.ticksNs;
  }

  after(delayMs: number, callback: () => void, purpose: TimerPurpose = 'event'): ClockTimer {
    const timer: VirtualTimer = {
      dueMs: this.currentMs + Math.max(delayMs, 0),
      order: this.started++,
      callback,
      purpose,
    };
    this.timers.push(timer);
    this.sorted = false;
    return {
      cancel: () => {
        const index = this.timers.indexOf(timer);
        if (index >= 0) this.timers.splice(index, 1);
      },
    };
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    this.paused = false;
  }

  /**
   * Advances the time by `durationMs` and fires due timers. `settle` is awaited before the first timer, after each
   * group of timers and at the end, so that clients can reply before the clock advances further.
   */
  async advance(durationMs: number, settle: () => Promise<void>): Promise<void> {
    const targetMs = this.currentMs + durationMs;
    await settle();
    const skipFrom = durationMs > maxExactAdvanceMs ? this.started : Infinity;
    const isStop = ({ purpose, order }: VirtualTimer): boolean =>
      purpose === 'event' || (purpose === 'liveness' && order < skipFrom);
    do {
      this.moveTo(Math.min(this.nextDueMs(isStop), targetMs));
      if (this.fireDue(({ purpose }) => purpose === 'heartbeat')) await settle();
      if (this.fireDue(({ purpose }) => purpose !== 'liveness')) await settle();
      if (this.fireDue(({ purpose }) => purpose === 'liveness')) await settle();
    } while (this.currentMs < targetMs || this.nextDueMs(isStop) <= targetMs);
  }

  private nextDueMs(isStop: (timer: VirtualTimer) => boolean): number {
    if (this.paused) return Infinity;
    this.sort();
    return this.timers.find(isStop)?.dueMs ?? Infinity;
  }

  private moveTo(timeMs: number): void {
    if (timeMs <= this.currentMs) return;
    this.currentMs = timeMs;
    this.ticksNs = 0n;
  }

  /** Returns whether any timer fired. */
  private fireDue(matches: (timer: VirtualTimer) => boolean): boolean {
    let hasFired = false;
    while (!this.paused) {
      this.sort();
      const index = this.timers.findIndex((timer) => timer.dueMs > this.currentMs || matches(timer));
      const next = this.timers[index];
      if (next === undefined || next.dueMs > this.currentMs) return hasFired;
      this.timers.splice(index, 1);
      attempt(next.callback, this.onFailure);
      hasFired = true;
    }
    return hasFired;
  }

  private sort(): void {
    if (this.sorted) return;
    this.timers.sort((a, b) => a.dueMs - b.dueMs || a.order - b.order);
    this.sorted = true;
  }
}

interface VirtualTimer {
  readonly dueMs: number;
  readonly order: number;
  readonly callback: () => void;
  readonly purpose: TimerPurpose;
}

/**
 * A span of time: milliseconds, or a number with a unit such as `'250ms'`, `'31s'`, `'5m'`, `'2h'`, `'14d'`.
 * @publicApi
 */
export type Duration = number | `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;

const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/**
 * The milliseconds of a {@link Duration}.
 * @throws BrokerOptionError (STAN_INVALID_OPTION) for anything else, negative values included.
 */
export function durationToMs(duration: Duration): number {
  if (typeof duration === 'number') {
    if (Number.isFinite(duration) && duration >= 0) return duration;
    throw new BrokerOptionError('duration', duration, 'a finite number of milliseconds, 0 or more');
  }
  const [, amount, unit] = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/.exec(duration) ?? [];
  const factor = unit === undefined ? undefined : unitMs[unit];
  if (amount === undefined || factor === undefined) {
    throw new BrokerOptionError(
      'duration',
      duration,
      "milliseconds or a string such as '250ms', '31s', '5m', '2h', '14d'",
    );
  }
  return Number(amount) * factor;
}
