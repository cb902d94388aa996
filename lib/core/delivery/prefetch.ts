import type { LimitChain } from '../limits/limit-chain.js';
import type { DeliveryPipelineSetup } from './pipeline-setup.js';
import type { TrackedEvent } from './tracked-event.js';

/** Estimates how many events to fetch in advance: enough to keep the handler busy, and few enough to leave other instances work. */
export class Prefetch {
  /** The runs that have ended in the current and in the previous period of `soonMs`. */
  private readonly finished = { current: 0, previous: 0, sinceMs: 0 };

  constructor(
    private readonly setup: Pick<DeliveryPipelineSetup, 'clock' | 'options'>,
    private readonly scheduler: SchedulerLoad,
  ) {}

  /**
   * How many more events the handler can start soon: one per free slot, plus one per recently finished run. Each queued
   * retry adds one more, so that a few slowly failing events cannot keep new events out.
   */
  demand(): number {
    if (this.isStocked()) return 0;
    const { scheduler } = this;
    const free = Math.min(scheduler.limits.burst, this.setup.options.concurrency - scheduler.runningCount());
    const neverRun = scheduler.readyCount() - scheduler.readyAgainCount();
    return (neverRun > 0 ? -neverRun : free) + scheduler.readyAgainCount() + this.countRecentRuns();
  }

  /**
   * Whether the queue is more than two thirds full and holds no retry. Nothing is fetched meanwhile, since refilling after
   * each event would take a pull request per event.
   */
  isStocked(): boolean {
    const { scheduler } = this;
    if (scheduler.readyCount() === 0 || scheduler.readyAgainCount() > 0) return false;
    const fullQueueSize = Math.min(this.countRecentRuns(), this.setup.options.maxInFlight - scheduler.runningCount());
    return scheduler.readyCount() > (fullQueueSize * 2) / 3;
  }

  /** Call it when a run has ended. */
  recordRun(event: TrackedEvent): void {
    // Long runs do not count: a prefetched event would wait behind them while another instance may be idle.
    if (this.setup.clock.nowMs() - event.arrivedAtMs < soonMs * 2) this.finished.current += 1;
  }

  private countRecentRuns(): number {
    const { finished } = this;
    const elapsedMs = this.setup.clock.nowMs() - finished.sinceMs;
    if (elapsedMs >= soonMs) {
      finished.previous = elapsedMs < soonMs * 2 ? finished.current : 0;
      finished.current = 0;
      finished.sinceMs += elapsedMs;
    }
    return Math.max(finished.current, finished.previous);
  }
}

/** An instance fetches the events for about this long in advance. */
const soonMs = 1_000;

interface SchedulerLoad {
  readonly limits: Pick<LimitChain, 'burst'>;
  runningCount(): number;
  /** The events that wait only for a slot or a limit. */
  readyCount(): number;
  /** The ready events that have run before. */
  readyAgainCount(): number;
}
