import { describeValue } from '../../core/errors/describe.js';
import { describeProblem } from '../../core/reports/problems.js';
import type { Problem, ProblemRegistry } from '../../core/reports/problems.js';
import { formatCount } from '../../core/util/format.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';
import { requireStore } from '../handlers/resolve-store.js';
import type { SubscribableHandler } from '../handlers/subscribable-handler.js';
import type { ServerContext } from './subscribed.js';

/**
 * Reports parked events of the server's groups that none of its handlers takes, as after `version` was removed. They must not
 * fail the start: in a rolling deploy, the other release has their handler.
 */
export class StrandedEvents {
  private readonly checks: PeriodicTask;
  /** By consumer, the `version.stream` of each handler. */
  private readonly streams = new Map<string, Set<string | undefined>>();
  private found: readonly Problem[] = [];
  /** The start, or the last check that found events. */
  private quietSinceMs = 0;

  constructor(
    private readonly context: ServerContext,
    problems: ProblemRegistry,
  ) {
    // A failed check changes nothing. If a handler needs the store, its gate reports the outage.
    this.checks = new PeriodicTask({
      clock: context.clock,
      intervalMs: () => this.getIntervalMs(),
      run: () => this.check(),
    });
    problems.watch(() => this.found);
  }

  start(handlers: readonly SubscribableHandler[]): void {
    if (this.context.options.store === undefined) return;
    for (const { service, podName = service, hasStableService, options } of handlers) {
      if (!hasStableService) continue;
      for (const consumer of [service, podName])
        this.streams.getOrInsert(consumer, new Set()).add(options.version?.stream);
    }
    this.quietSinceMs = this.context.clock.nowMs();
    this.checks.start();
    void this.checks.runNow();
  }

  stop(): void {
    this.checks.stop();
  }

  /** The previous release may park events while a deploy lasts. The pauses double, so that an idle database stays idle. */
  private getIntervalMs(): number {
    if (this.found.length > 0) return recheckMs;
    return Math.min(Math.max(minIntervalMs, this.context.clock.nowMs() - this.quietSinceMs), maxIntervalMs);
  }

  private async check(): Promise<void> {
    const found: Problem[] = [];
    for (const [service, taken] of this.streams) {
      if (!this.checks.isStarted) return;
      const store = requireStore(this.context.options, 'the check for parked events');
      for (const { stream, parked } of await store.parkedByStream([service])) {
        if (taken.has(stream)) continue;
        found.push({
          kind: 'missing-version',
          service,
          cause: `"${service}" has ${formatCount(parked, 'parked event')} of ${describeValue(stream)}, but no handler of this instance has that version.stream`,
          remedy:
            'unless a deploy is in progress, restore the option version until no event is parked, or skip their versions',
        });
      }
    }
    if (this.found.length === 0) for (const problem of found) this.context.events.log.warn(describeProblem(problem));
    if (found.length > 0) this.quietSinceMs = this.context.clock.nowMs();
    this.found = found;
  }
}

const [minIntervalMs, maxIntervalMs] = [60_000, 24 * 3_600_000];

const recheckMs = 5_000;
