import { getConfiguredAckWaitMs } from '../options/timeout.js';
import { stalledForMs, stallLimitMs, toStallProblem } from '../reports/problems.js';
import type { ProblemRegistry } from '../reports/problems.js';
import { realTimeOf } from '../util/clock.js';
import type { ClockTimer } from '../util/clock.js';
import type { BatchRun } from './batch-run.js';

/**
 * Limits the concurrent writes of one batch. A write cannot be cancelled, so one that hangs loses its slot instead: once it
 * has outlasted the ack wait, and no handler waits for it any longer.
 */
export class BatchWrites {
  private used = 0;
  /** When the first write began that no finished write has followed. */
  private waitingSinceMs: number | undefined;
  private readonly reportedTo = new Set<ProblemRegistry>();

  constructor(
    private readonly concurrency: number,
    private readonly onFreed: () => void,
  ) {}

  hasFree(): boolean {
    return this.used < this.concurrency;
  }

  /**
   * Takes a slot for a write, and returns the function to call when the write has ended.
   * @param runs - the handler runs whose items it writes
   */
  take(runs: readonly BatchRun[]): () => void {
    this.used += 1;
    let isHeld = true;
    const free = (): void => {
      if (!isHeld) return;
      isHeld = false;
      this.used -= 1;
      this.onFreed();
    };
    const [first] = runs;
    // A unit test passes stubs for the contexts.
    if (first === undefined) return free;

    const clock = realTimeOf(first.scope.clock);
    this.waitingSinceMs ??= clock.nowMs();
    const startedAtMs = clock.nowMs();
    let timer: ClockTimer;
    const checkAfter = (ms: number): void => {
      timer = clock.startTimer(ms, () => {
        const waiting = runs.find((run) => run.isWaiting());
        this.reportStall(waiting ?? first, runs.length, startedAtMs, clock.nowMs());
        if (waiting === undefined) free();
        else checkAfter(checkIntervalMs);
      });
      timer.unref();
    };
    checkAfter(Math.max(...runs.map(({ scope }) => getConfiguredAckWaitMs(scope.options))));
    return () => {
      timer.cancel();
      this.waitingSinceMs = this.used > (isHeld ? 1 : 0) ? clock.nowMs() : undefined;
      for (const problems of this.reportedTo) problems.clear(this);
      this.reportedTo.clear();
      free();
    };
  }

  /** The problem expires, since the events may have gone to another instance or to the dead letters. */
  private reportStall({ scope, delivery }: BatchRun, itemCount: number, startedAtMs: number, nowMs: number): void {
    const ackWaitMs = getConfiguredAckWaitMs(scope.options);
    const { timeoutMs = 0 } = scope.options;
    const sinceMs = (this.waitingSinceMs ??= startedAtMs);
    const forMs = stalledForMs({ sinceMs, ackWaitMs }, nowMs);
    if (forMs === undefined || forMs < timeoutMs + ackWaitMs) return;
    const { subject, sequence } = delivery.message;
    const stall = {
      work: `the StanBatch of "${subject}" in ${scope.name}`,
      forMs,
      cause: `no write has finished, and event ${sequence} is in one of size ${itemCount}`,
      remedy: 'give the calls in the write a timeout',
    };
    scope.problems.report(this, toStallProblem({ handler: scope.name }, stall), stallLimitMs(ackWaitMs));
    this.reportedTo.add(scope.problems);
  }
}

const checkIntervalMs = 250;
