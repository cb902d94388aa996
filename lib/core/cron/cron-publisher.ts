import { errorText } from '../errors/describe.js';
import { PublishRefusedError } from '../errors/publish.js';
import { maxTimerMs } from '../options/bounds.js';
import type { CronInfo } from '../reports/handler-timing.js';
import type { ProblemRegistry } from '../reports/problems.js';
import type { ClockTimer } from '../util/clock.js';
import { PeriodicTask } from '../util/periodic-task.js';
import { CronChannel, maxClockSkewMs } from './cron-channel.js';
import type { CronChannelSetup } from './cron-channel.js';
import type { StoredSchedules } from './stored-schedules.js';

/**
 * Publishes the due times of one schedule. Every instance runs one, and there is no leader. Of the due times that could
 * not be published, it keeps only the latest.
 */
export class CronPublisher {
  private readonly channel: CronChannel;
  /** Retries, and notices a clock that has jumped. The timer for the next due time only adds precision. */
  private readonly poll: PeriodicTask;
  private timer: ClockTimer | undefined;
  private nextMs = Infinity;
  /** The due time to publish; `unknown` until the subject has shown whether one was missed before the start. */
  private pending: number | 'unknown' | undefined;
  /** Attempts within their time limit. One that hangs does not block a later due time. */
  private readonly attempts = new Map<number | 'unknown', Promise<void>>();
  private publishedMs = -Infinity;
  /** The last due time that the server was already storing for another instance. */
  private contestedMs: number | 'unknown' | undefined;
  private lastDueAtMs = 0;
  private checkedAtMs = Infinity;
  /** How long the subject is relied on to keep an event. STAN does not tell its limits, and any limit can change. */
  private keptMs = 3_600_000;
  private isStopped = false;

  constructor(private readonly setup: CronPublisherSetup) {
    this.channel = new CronChannel(setup);
    this.poll = new PeriodicTask({ clock: setup.realTime, intervalMs: retryMs, run: () => this.check() });
  }

  get info(): CronInfo {
    const { schedule, clock } = this.setup;
    const nextDueAt = new Date(schedule.next(clock.epochMs())).toISOString();
    return { expression: schedule.expression, timeZone: schedule.timeZone, nextDueAt };
  }

  get stats(): { readonly lastDueAtMs: number; readonly skippedCount: number } {
    return { lastDueAtMs: this.lastDueAtMs, skippedCount: this.channel.skippedCount };
  }

  /** Call it before `start()` with the age limit of the subject's stream. */
  setMaxAge(maxAgeMs: number): void {
    this.keptMs = Math.min(this.keptMs, maxAgeMs);
  }

  start(): void {
    const { expression, timeZone, nextDueAt } = this.info;
    this.setup.log(`"${this.setup.subject}" is scheduled for "${expression}" (${timeZone}), next at ${nextDueAt}`);
    this.poll.start();
    this.check();
  }

  stop(): void {
    this.isStopped = true;
    this.poll.stop();
    this.stopTimer();
    this.setup.problems.clear(this);
  }

  /** Call it when the stored schedule has been read, which may be long after the start. */
  checkForMissed(): void {
    this.pending ??= 'unknown';
  }

  /** Publishes what is due now. Resolves once those attempts have ended. Never rejects. */
  async flush(): Promise<void> {
    if (this.checkedAtMs !== Infinity) this.check();
    while (this.attempts.size > 0) await Promise.all(this.attempts.values());
  }

  private check(): void {
    const { schedule, clock, driver, isPaused, problems } = this.setup;
    if (this.isStopped) return;
    const nowMs = clock.epochMs();
    // True at the start, and after the clock was set back.
    const isRestart = nowMs < this.checkedAtMs - maxClockSkewMs;
    this.checkedAtMs = nowMs;
    if (isRestart) this.publishedMs = -Infinity;
    if (isRestart || nowMs >= this.nextMs) {
      this.pending = isRestart ? 'unknown' : schedule.latest(this.nextMs - 1, nowMs);
      this.nextMs = schedule.next(nowMs);
      this.stopTimer();
    }
    // The clock of a test stops for every timer, so a paused schedule has none.
    if (this.timer === undefined && !isPaused()) this.startTimer();
    const { pending } = this;
    if (typeof pending === 'number' && !isPaused()) this.lastDueAtMs = pending;
    // Health already shows a pause and a lost connection.
    if (isPaused() || !driver.isReady()) problems.clear(this);
    else if (pending !== undefined && !this.attempts.has(pending)) this.attempts.set(pending, this.attempt(pending));
  }

  private stopTimer(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private startTimer(): void {
    const { clock } = this.setup;
    this.timer = clock.startTimer(Math.min(Math.max(0, this.nextMs - clock.epochMs()), maxTimerMs), () => {
      if (clock.epochMs() < this.nextMs) this.startTimer();
      else this.check();
    });
    this.timer.unref();
  }

  /** Never rejects. */
  private async attempt(due: number | 'unknown'): Promise<void> {
    const { subject, problems, log } = this.setup;
    try {
      await this.withTimeLimit((assertCurrent) =>
        due === 'unknown' ? this.findMissed() : this.channel.publishOnce(due, assertCurrent),
      );
    } catch (error) {
      this.attempts.delete(due);
      const isOvertaken = this.pending === undefined || (due !== 'unknown' && due < this.publishedMs);
      // A replicated stream rejects a copy while it stores the first, which the next attempt then finds.
      const isContested = error instanceof PublishRefusedError && error.mayBeStored && due !== this.contestedMs;
      if (isContested) this.contestedMs = due;
      else if (!this.isStopped && !isOvertaken) this.report(error);
      return;
    }
    this.attempts.delete(due);
    if (due !== 'unknown') {
      this.publishedMs = Math.max(this.publishedMs, due);
      this.markAsRun(due);
    }
    if (this.pending === due) this.pending = undefined;
    if (problems.clear(this)) log(`the schedule of "${subject}" is being published again`);
    this.check();
  }

  private async findMissed(): Promise<void> {
    const { subject, schedule, stored } = this.setup;
    const [lastMs, record] = await Promise.all([this.channel.readPosition(), stored?.get(subject)]);
    let positionMs = lastMs;
    if (record?.hasRun === false) {
      const sinceMs = Date.parse(record.since);
      if (lastMs !== undefined && lastMs > sinceMs) this.markAsRun(lastMs);
      // The first stored schedule of a subject may have run before, under a release that stored none.
      else if (lastMs === undefined || record.isChanged) positionMs = sinceMs;
    } else if (record !== undefined) {
      if (lastMs !== undefined) this.markAsRun(lastMs);
      else if (record.positionMs === undefined) this.markAsRun(this.checkedAtMs);
      else {
        // The last event has expired. The stored position can lack only due times that `markAsRun()` does not store.
        const dueMs = schedule.latest(record.positionMs, this.checkedAtMs);
        if (dueMs !== undefined && this.mayExpire(dueMs)) positionMs = record.positionMs;
      }
    }
    if (positionMs === undefined || this.pending !== 'unknown') return;
    this.pending = schedule.latest(positionMs, this.checkedAtMs);
  }

  private markAsRun(timeMs: number): void {
    this.setup.stored?.markAsRun(this.setup.subject, timeMs, this.mayExpire(timeMs));
  }

  /** Whether an event of this time may be gone before the next one is due. */
  private mayExpire(timeMs: number): boolean {
    return this.setup.schedule.next(timeMs) - timeMs > this.keptMs;
  }

  private withTimeLimit(work: (assertCurrent: () => void) => Promise<void>): Promise<void> {
    const { realTime } = this.setup;
    const timeout = (): Error => new Error(`the server or the event store did not respond within ${attemptLimitMs} ms`);
    const endMs = realTime.nowMs() + attemptLimitMs;
    // Compares times, since a process that was frozen may get a reply before its timers fire.
    const assertCurrent = (): void => {
      if (this.isStopped || realTime.nowMs() >= endMs) throw timeout();
    };
    return new Promise((resolve, reject) => {
      const timer = realTime.startTimer(attemptLimitMs, () => reject(timeout()));
      timer.unref();
      void work(assertCurrent)
        .then(resolve, reject)
        .finally(() => timer.cancel());
    });
  }

  private report(error: unknown): void {
    const { subject, problems, warn } = this.setup;
    const cause = `the schedule of "${subject}" cannot be published; retrying every second: ${errorText(error, 500)}`;
    if (problems.get(this) === undefined) warn(cause);
    problems.report(this, { kind: 'schedule', subject, cause });
  }
}

export interface CronPublisherSetup extends CronChannelSetup {
  /** Whether the handler is paused or not subscribed. */
  readonly isPaused: () => boolean;
  readonly problems: ProblemRegistry;
  readonly log: (text: string) => void;
  readonly stored?: Pick<StoredSchedules, 'get' | 'markAsRun'> | undefined;
}

const retryMs = 1_000;

/** The longest time from reading the last event to publishing. A stream's duplicate window must cover it. */
export const attemptLimitMs = 10_000;
