import { errorText } from '../errors/describe.js';
import { describeProblem, ProblemRegistry } from '../reports/problems.js';
import type { Problem } from '../reports/problems.js';
import type { OutboxStats } from '../store/outbox-store.js';
import { systemClock } from '../util/clock.js';
import type { Clock } from '../util/clock.js';
import { formatCount } from '../util/format.js';
import { PeriodicTask } from '../util/periodic-task.js';

const intervalMs = 5_000;

/** An event that has waited longer than this for a running relay degrades health. */
export const maxOutboxAgeMs = 60_000;

/** Keeps the problems of an outbox ready for health checks, and logs when each begins and ends. */
export class OutboxMonitor {
  private readonly registry = new ProblemRegistry();
  private readonly task: PeriodicTask;
  private statsFailure: { readonly text: string; readonly isRepeated: boolean } | undefined;
  private isStopped = false;
  private startedAtMs: number | undefined;

  constructor(
    private readonly setup: OutboxMonitorSetup,
    private readonly clock: Clock = systemClock,
  ) {
    this.task = new PeriodicTask({ clock, intervalMs, run: () => this.checkStats() });
  }

  get problems(): readonly Problem[] {
    return this.registry.list();
  }

  /** Reads the stats now, and then periodically. Never rejects. */
  async refresh(): Promise<void> {
    if (this.isStopped) return;
    this.startedAtMs ??= this.nowMs();
    this.checkFailure();
    this.task.start();
    await this.task.runNow();
  }

  stop(): void {
    this.isStopped = true;
    this.task.stop();
  }

  private checkFailure(): void {
    // A single failure of the stats may be left over from an outage that has ended.
    const failure =
      this.setup.getFailure() ?? (this.statsFailure?.isRepeated === true ? this.statsFailure.text : undefined);
    const cause = `the outbox cannot use its database, and keeps retrying: ${failure ?? ''}`;
    this.update('failing', failure === undefined ? undefined : { cause });
  }

  private async checkStats(): Promise<void> {
    // The last stats stay in force while rounds fail.
    if (this.setup.getFailure() !== undefined) this.statsFailure = undefined;
    else {
      try {
        this.onStats(await this.setup.readStats());
        this.statsFailure = undefined;
      } catch (error) {
        this.statsFailure = { text: errorText(error, 500), isRepeated: this.statsFailure !== undefined };
      }
    }
    this.checkFailure();
  }

  private onStats(stats: OutboxStats): void {
    const { waiting, refused, oldestMs } = stats;
    const refusal = {
      cause: `the broker refuses ${formatCount(refused, 'event')} of the outbox, blocking later events of the same key`,
      remedy: 'find out why',
      command: 'nestjs-stan outbox list',
    };
    const backlog = {
      cause: `the outbox is ${Math.round(oldestMs / 1_000)} s behind, with ${formatCount(waiting, 'event')} waiting`,
      remedy:
        this.setup.hasRelay?.() === false
          ? 'this process runs no relay (outboxRelay: false, or an application context), so check that another instance does and reaches the broker'
          : 'check the broker',
    };
    this.update('refused', refused > 0 ? refusal : undefined);
    // Events also grow old while the service is down, which is no fault of the broker.
    const isLate = Math.min(oldestMs, this.nowMs() - (this.startedAtMs ?? 0)) > maxOutboxAgeMs;
    // A refused event grows old too, and has its own message.
    if (refused === 0 || this.registry.get('late') !== undefined) this.update('late', isLate ? backlog : undefined);
  }

  private nowMs(): number {
    return (this.setup.eventClock ?? this.clock).nowMs();
  }

  private update(key: keyof typeof recoveries, problem: Omit<Problem, 'kind'> | undefined): void {
    if (this.isStopped) return;
    const { logger } = this.setup;
    if (problem === undefined) {
      if (this.registry.clear(key)) logger.log(recoveries[key]);
      return;
    }
    // The text changes with every count, so only the beginning is logged.
    if (this.registry.get(key) === undefined) logger.warn(describeProblem(problem));
    this.registry.report(key, { ...problem, kind: 'outbox' });
  }
}

interface OutboxMonitorSetup {
  readonly readStats: () => Promise<OutboxStats>;
  /** The clock by which events age, if a test can advance it. */
  readonly eventClock?: Clock;
  /** False if only other instances publish the events. */
  readonly hasRelay?: () => boolean;
  /** Why the relay's last round failed. */
  readonly getFailure: () => string | undefined;
  readonly logger: { log(text: string): void; warn(text: string): void };
}

const recoveries = {
  failing: 'the outbox can use its database again',
  refused: 'the outbox has no refused events left',
  late: 'the outbox has caught up',
};
