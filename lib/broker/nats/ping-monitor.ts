import type { Clock, ClockTimer, TimerPurpose } from '../clock/clock.js';

/**
 * Finds dead connections that TCP has not noticed: pings a connection that was silent for an interval, and reports it as
 * stale when too many pings are outstanding.
 */
export class PingMonitor {
  private timer: ClockTimer | undefined;
  private pingsOut = 0;
  private lastActiveMs = 0;
  private checkAtMs = 0;

  constructor(
    private readonly settings: {
      readonly clock: Clock;
      readonly pingIntervalMs: number;
      readonly maxPingsOut: number;
      readonly jetstream: boolean;
    },
    private readonly actions: PingActions,
  ) {}

  get lastActive(): number {
    return this.lastActiveMs;
  }

  get awaitsPong(): boolean {
    return this.pingsOut > 0;
  }

  start(): void {
    this.lastActiveMs = this.settings.clock.nowMs();
    this.arm();
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.pingsOut = 0;
  }

  sawActivity(): void {
    this.lastActiveMs = this.settings.clock.nowMs();
  }

  sawPong(): void {
    if (this.pingsOut === 0) return;
    this.pingsOut = 0;
    this.setTimer('liveness');
  }

  private arm(): void {
    this.checkAtMs = this.settings.clock.nowMs() + this.settings.pingIntervalMs;
    this.setTimer('event');
  }

  private setTimer(purposeOnStan: TimerPurpose): void {
    const { clock, jetstream, pingIntervalMs } = this.settings;
    // One advance of a virtual clock must detect a dead STAN client; JetStream does not track clients.
    const purpose = jetstream ? 'heartbeat' : purposeOnStan;
    // The wall clock may have been set back.
    const delayMs = Math.min(this.checkAtMs - clock.nowMs(), pingIntervalMs);
    this.timer?.cancel();
    this.timer = clock.after(delayMs, () => this.check(), purpose);
  }

  private check(): void {
    const { clock, pingIntervalMs, maxPingsOut } = this.settings;
    if (clock.nowMs() - this.lastActiveMs >= pingIntervalMs) {
      if (this.pingsOut + 1 > maxPingsOut) {
        this.actions.stale();
        return;
      }
      this.pingsOut += 1;
      this.actions.ping();
    }
    this.arm();
  }
}

/** What the watch does to its connection. */
export interface PingActions {
  ping(): void;
  stale(): void;
}
