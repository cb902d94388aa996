import { systemClock } from '../clock.js';
import type { Clock, ClockTimer } from '../clock.js';
import type { OutboxStats } from '../outbox-store.js';

const intervalMs = 5_000;

/** An event that has waited longer than this degrades health. */
export const maxOutboxAgeMs = 60_000;

/** Keeps the problems of an outbox ready for health checks, and logs when each begins and ends. */
export class OutboxMonitor {
  private readonly current = new Map<keyof typeof recoveries, string>();
  private timer: ClockTimer | undefined;
  private isReading = false;
  private isStopped = false;

  constructor(
    private readonly setup: OutboxMonitorSetup,
    private readonly clock: Clock = systemClock,
  ) {}

  get problems(): readonly string[] {
    return [...this.current.values()];
  }

  /** Reads the stats now, and then periodically. Never rejects. */
  async refresh(): Promise<void> {
    if (this.isStopped) return;
    const failure = this.setup.getFailure();
    this.update('failing', failure && `the outbox cannot use its database, and keeps retrying: ${failure}`);
    if (this.isReading) return;
    this.isReading = true;
    this.timer?.cancel();
    // Rounds report a database that is down. The last stats stay in force meanwhile.
    const stats = failure === undefined ? await this.setup.readStats().catch(() => undefined) : undefined;
    this.isReading = false;
    this.onStats(stats);
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  private onStats(stats: OutboxStats | undefined): void {
    if (this.isStopped) return;
    this.timer = this.clock.startTimer(intervalMs, () => void this.refresh());
    this.timer.unref();
    if (stats === undefined) return;
    const { waiting, refused, oldestMs } = stats;
    const refusal =
      `the broker refuses ${countEvents(refused)} of the outbox, blocking later events of the same key: ` +
      'run nestjs-stan outbox list to see why';
    const backlog = `the outbox is ${Math.round(oldestMs / 1_000)} s behind, with ${countEvents(waiting)} waiting: check the broker`;
    this.update('refused', refused > 0 ? refusal : undefined);
    // A refused event grows old too, and has its own message.
    if (refused === 0 || this.current.has('late')) this.update('late', oldestMs > maxOutboxAgeMs ? backlog : undefined);
  }

  private update(kind: keyof typeof recoveries, problem: string | undefined): void {
    const { logger } = this.setup;
    if (problem === undefined) {
      if (this.current.delete(kind)) logger.log(recoveries[kind]);
      return;
    }
    if (!this.current.has(kind)) logger.warn(problem);
    this.current.set(kind, problem);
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

function countEvents(count: number): string {
  return count === 1 ? '1 event' : `${count} events`;
}
