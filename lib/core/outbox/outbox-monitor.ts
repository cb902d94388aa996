import { errorText } from '../errors/describe.js';
import { ProblemRegistry } from '../reports/problems.js';
import type { OutboxStats } from '../store/outbox-store.js';
import { systemClock } from '../util/clock.js';
import type { Clock } from '../util/clock.js';
import { formatCount } from '../util/format.js';
import { PeriodicTask } from '../util/periodic-task.js';

const intervalMs = 5_000;

/** An event that has waited longer than this degrades health. */
export const maxOutboxAgeMs = 60_000;

/** Keeps the problems of an outbox ready for health checks, and logs when each begins and ends. */
export class OutboxMonitor {
  private readonly registry = new ProblemRegistry();
  private readonly task: PeriodicTask;
  private statsFailure: { readonly text: string; readonly isRepeated: boolean } | undefined;
  private isStopped = false;

  constructor(
    private readonly setup: OutboxMonitorSetup,
    clock: Clock = systemClock,
  ) {
    this.task = new PeriodicTask({ clock, intervalMs, run: () => this.checkStats() });
  }

  get problems(): readonly string[] {
    return this.registry.list();
  }

  /** Reads the stats now, and then periodically. Never rejects. */
  async refresh(): Promise<void> {
    if (this.isStopped) return;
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
    this.update('failing', failure && `the outbox cannot use its database, and keeps retrying: ${failure}`);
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
    const refusal =
      `the broker refuses ${formatCount(refused, 'event')} of the outbox, blocking later events of the same key: ` +
      'run nestjs-stan outbox list to see why';
    const backlog = `the outbox is ${Math.round(oldestMs / 1_000)} s behind, with ${formatCount(waiting, 'event')} waiting: check the broker`;
    this.update('refused', refused > 0 ? refusal : undefined);
    // A refused event grows old too, and has its own message.
    if (refused === 0 || this.registry.get('late') !== undefined)
      this.update('late', oldestMs > maxOutboxAgeMs ? backlog : undefined);
  }

  private update(kind: keyof typeof recoveries, problem: string | undefined): void {
    if (this.isStopped) return;
    const { logger } = this.setup;
    if (problem === undefined) {
      if (this.registry.clear(kind)) logger.log(recoveries[kind]);
      return;
    }
    // The text changes with every count, so only the beginning is logged.
    if (this.registry.get(kind) === undefined) logger.warn(problem);
    this.registry.report(kind, problem);
  }
}

interface OutboxMonitorSetup {
  readonly readStats: () => Promise<OutboxStats>;
  /** Why the relay's last round failed. */
  readonly getFailure: () => string | undefined;
  readonly logger: { log(text: string): void; warn(text: string): void };
}

const recoveries = {
  failing: 'the outbox can use its database again',
  refused: 'the outbox has no refused events left',
  late: 'the outbox has caught up',
};
