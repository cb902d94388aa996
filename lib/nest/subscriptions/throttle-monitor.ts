import type { ThrottleStart } from '../../core/delivery/pipeline-setup.js';
import type { HandlerStall } from '../../core/delivery/stall-detector.js';
import { describeValue, errorText } from '../../core/errors/describe.js';
import type { ReportedThrottle } from '../../core/instances/instance-query.js';
import { stalledForMs, stallLimitMs } from '../../core/reports/problems.js';
import type { Clock } from '../../core/util/clock.js';
import { formatAge, formatDuration } from '../../core/util/format.js';

/**
 * Logs and reports the throttles of one handler. A throttle is a stall if the handler has had no success for three ack waits,
 * and the throttle has been renewed or is a long one. With `perKey` a long one is no stall, since other keys can still run.
 */
export class ThrottleMonitor {
  /** By key, or without `perKey` under `undefined`. An ended throttle stays for a while, to recognize its renewal. */
  private readonly throttles = new Map<string | undefined, { untilMs: number; successCount: number }>();
  private last: { readonly subject: string; readonly sequence: number; readonly error: string } | undefined;
  /** The current period of throttles without a success. */
  private period: { sinceMs: number; untilMs: number; successCount: number; isRenewed: boolean } | undefined;
  private logged = { atMs: -Infinity, untilMs: -Infinity };

  constructor(private readonly setup: ThrottleMonitorSetup) {}

  started({ subject, sequence, key, delayMs, error }: ThrottleStart): void {
    const { clock, countSuccesses } = this.setup;
    const nowMs = clock.nowMs();
    const successCount = countSuccesses();
    const period = this.getPeriod() ?? { sinceMs: nowMs, untilMs: nowMs, successCount, isRenewed: false };
    const previous = this.throttles.get(key);
    const untilMs = Math.max(nowMs + delayMs, previous?.untilMs ?? 0);
    // The runs that were under way when it began fail too, which is no renewal.
    period.isRenewed ||=
      previous?.successCount === successCount && previous.untilMs <= nowMs && previous.untilMs >= period.sinceMs;
    period.untilMs = Math.max(period.untilMs, untilMs);
    this.period = period;
    this.throttles.set(key, { untilMs, successCount });
    this.last = { subject, sequence, error: errorText(error, 160) };
    this.log(key, untilMs, this.last.error);
  }

  /** Call it when an operator ends the throttles of these keys, or all. Returns false if there is none. */
  end(keys: readonly string[] | undefined): boolean {
    const { clock, work, log } = this.setup;
    const ended = this.listActive().filter(([key]) => keys?.some((one) => one === key) !== false);
    if (ended.length === 0) return false;
    for (const [, throttle] of ended) throttle.untilMs = clock.nowMs();
    if (this.listActive().length === 0) this.period = undefined;
    this.logged = { atMs: -Infinity, untilMs: -Infinity };
    log.log(`an operator has ended the throttle of ${work}`);
    return true;
  }

  /** Call it regularly. It dates a success during a throttle, and forgets old throttles. */
  check(): void {
    const oldestMs = this.setup.clock.nowMs() - stallLimitMs(this.setup.ackWaitMs);
    for (const [key, { untilMs }] of this.throttles) if (untilMs < oldestMs) this.throttles.delete(key);
    this.getPeriod();
  }

  /** Undefined while nothing is throttled. */
  describe(): ReportedThrottle | undefined {
    const active = this.listActive();
    const isStalled = this.findStall() !== undefined;
    if (this.last === undefined || (active.length === 0 && !isStalled)) return undefined;
    const nowMs = this.setup.clock.nowMs();
    const leftMs = Math.ceil(active.reduce((ms, [, { untilMs }]) => Math.max(ms, untilMs - nowMs), 0));
    return { leftMs, ...this.last, isStalled, ...(this.setup.isPerKey && { keys: active.length }) };
  }

  findStall(): HandlerStall | undefined {
    const { clock, ackWaitMs, isPerKey, work, command } = this.setup;
    const period = this.getPeriod();
    if (period === undefined || this.last === undefined) return undefined;
    const { sinceMs, untilMs, isRenewed } = period;
    const nowMs = clock.nowMs();
    const forMs = stalledForMs({ sinceMs, ackWaitMs }, nowMs);
    const isLong = !isPerKey && untilMs - sinceMs > longMs;
    // The stall lasts while the next run finds out whether the partner is back.
    if (forMs === undefined || !(isRenewed || isLong) || nowMs > untilMs + ackWaitMs) return undefined;
    const state =
      untilMs > nowMs ? `is throttled for another ${formatAge(untilMs - nowMs)}` : 'was throttled until just now';
    return {
      kind: 'throttled',
      work,
      forMs,
      sequence: this.last.sequence,
      cause: `it ${state}${isRenewed ? ', after a renewal without any success' : ''}`,
      lastError: this.last.error,
      remedy: 'check the quota of the API that it calls; then end the throttle',
      command,
    };
  }

  private listActive() {
    const nowMs = this.setup.clock.nowMs();
    return [...this.throttles].filter(([, { untilMs }]) => untilMs > nowMs);
  }

  private getPeriod(): ThrottleMonitor['period'] {
    const { period } = this;
    if (period === undefined) return undefined;
    const { clock, ackWaitMs, countSuccesses } = this.setup;
    const nowMs = clock.nowMs();
    const successCount = countSuccesses();
    const hasSucceeded = successCount !== period.successCount;
    if (nowMs >= period.untilMs + (hasSucceeded ? 0 : stallLimitMs(ackWaitMs))) this.period = undefined;
    // A run of another key, or one that began before the throttle.
    else if (hasSucceeded) this.period = { ...period, sinceMs: nowMs, successCount, isRenewed: false };
    return this.period;
  }

  /** At most once a minute, unless the throttle ends much later than the one that was logged. */
  private log(key: string | undefined, untilMs: number, error: string): void {
    const { clock, work, isPerKey, log, command } = this.setup;
    const nowMs = clock.nowMs();
    if (nowMs < this.logged.atMs + logIntervalMs && untilMs < this.logged.untilMs + logIntervalMs) return;
    this.logged = { atMs: nowMs, untilMs };
    const forMs = Math.ceil(untilMs - nowMs);
    const what = isPerKey && key !== undefined ? `the key ${describeValue(key)} of ${work}` : work;
    // `toJSON()` returns null for a time that cannot be represented.
    const end = new Date(clock.epochMs() + forMs).toJSON();
    const text = `${what} is throttled for ${formatDuration(forMs)}, until ${end}: ${error}`;
    if (forMs <= longMs) log.log(text);
    else log.warn(`${text}; end the throttle sooner with ${command}`);
  }
}

interface ThrottleMonitorSetup {
  /** The handler, with its subject: `"orders" in Orders.onOrder`. */
  readonly work: string;
  readonly ackWaitMs: number;
  readonly isPerKey: boolean;
  /** Ends the throttles. */
  readonly command: string;
  readonly clock: Clock;
  readonly countSuccesses: () => number;
  readonly log: { log(text: string): void; warn(text: string): void };
}

/** Rate limits usually reset within a minute or two. A longer wait means that a quota is used up. */
const longMs = 300_000;

const logIntervalMs = 60_000;
