import type { DriverSubscription } from '../../core/driver/driver.js';
import { describeProblem } from '../../core/reports/problems.js';
import type { Problem, ProblemScope } from '../../core/reports/problems.js';
import { formatNumber } from '../../core/util/format.js';

/**
 * Reports a backlog of `perKey` that is larger than the tested size. The server keeps its events as unacked deliveries,
 * and both its CPU time and the wait of other keys grow with their number.
 */
export class KeyBacklogCheck {
  problem: Problem | undefined;
  private isChecking = false;

  constructor(
    private readonly owner: Omit<ProblemScope, 'kind'>,
    private readonly warn: (text: string) => void,
  ) {}

  /**
   * Never rejects.
   * @param subscription - undefined unless events that were sent back are waiting on the server
   */
  async check(subscription: DriverSubscription | undefined): Promise<void> {
    if (this.isChecking) return;
    this.isChecking = true;
    const count = subscription === undefined ? 0 : await subscription.countUnacked?.();
    this.isChecking = false;
    if (count === undefined) return;
    const wasReported = this.problem !== undefined;
    this.problem =
      count > maxTestedBacklog + margin || (wasReported && count > maxTestedBacklog) ? this.describe(count) : undefined;
    if (this.problem !== undefined && !wasReported) this.warn(describeProblem(this.problem));
  }

  private describe(count: number): Problem {
    return {
      ...this.owner,
      kind: 'backlog',
      cause:
        `${formatNumber(count)} events of "${this.owner.subject ?? ''}" wait on the server for perKey, which is tested with ` +
        `${formatNumber(maxTestedBacklog)}; a larger backlog loads the server and delays other keys`,
      remedy: "raise the key's limits, or publish bulk work to a subject of its own",
    };
  }
}

const maxTestedBacklog = 100_000;

/** Keeps a backlog of about that size from being reported again and again. */
const margin = 5_000;
