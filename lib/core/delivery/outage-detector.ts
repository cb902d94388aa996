import type { ResolvedSubscriptionOptions } from '../options/subscription.js';

/**
 * Tells an event that always fails from an outage of something that its handler needs, in which every event fails. Only
 * failures of an event between which others pass speak against the event itself.
 */
export class OutageDetector {
  private passedCount = 0;
  private recoveries = 0;
  private failedInARow = 0;
  private failedAtMs = -Infinity;
  private toldInARow = 0;
  private toldAtMs = -Infinity;
  private readonly failuresWanted: number;
  private readonly enoughInARow: number;
  private readonly failuresOfOutage: number;

  constructor(
    private readonly options: Pick<ResolvedSubscriptionOptions, 'maxDeliveries' | 'ackWaitMs'>,
    private readonly now: () => number,
  ) {
    const { maxDeliveries = Infinity } = options;
    this.failuresWanted = Math.max(1, Math.min(mostFailuresWanted, maxDeliveries - 1));
    this.enoughInARow = Math.max(mostFailuresWanted, Math.min(manyInARow, maxDeliveries));
    this.failuresOfOutage = Math.max(2, maxDeliveries / 2);
  }

  /**
   * The handler has handled an event.
   * @param failedBefore - how often it had failed before. If that is often, the event was not the reason, and what failed
   *   beside it may have been in the same outage: nothing speaks against those events yet.
   */
  succeeded(failedBefore = 0): void {
    this.passedCount += 1;
    if (failedBefore >= this.failuresOfOutage) this.recoveries += 1;
    this.failedInARow = 0;
    this.toldInARow = 0;
  }

  /** Called after each failure that leaves a delivery to the server. */
  onFailed: () => void = () => undefined;

  /** A delivery is left to the server after a failure. */
  failed(): void {
    this.failedInARow += 1;
    this.failedAtMs = this.now();
    this.onFailed();
  }

  /** What a failure says about its event, after what its last one has said; `undefined` if this process knows of none. */
  suspect(before: Suspicion | undefined): Suspicion {
    const { passedCount, recoveries } = this;
    if (before?.recoveries !== recoveries) return { passedCount, recoveries, failures: 0 };
    return { passedCount, recoveries, failures: before.failures + (passedCount > before.passedCount ? 1 : 0) };
  }

  /** Whether an event may be given up. */
  isAtFault({ failures }: Suspicion): boolean {
    return failures >= this.failuresWanted;
  }

  /** Whether everything fails now. */
  isOutage(): boolean {
    return this.failedInARow >= this.enoughInARow && this.now() - this.failedAtMs < this.options.ackWaitMs * 2;
  }

  /** Called for each failure: whether it says nothing new. If none passes meanwhile, one in each ack wait is enough. */
  isRepeated(): boolean {
    this.toldInARow += 1;
    if (this.toldInARow <= manyInARow) return false;
    const now = this.now();
    if (now - this.toldAtMs < this.options.ackWaitMs) return true;
    this.toldAtMs = now;
    return false;
  }
}

/** What speaks against an event that has failed. */
export interface Suspicion {
  /** How many others had passed when it failed last. */
  readonly passedCount: number;
  /** How many events had passed by then after they had failed often. */
  readonly recoveries: number;
  /** Failures before which others have passed since the one before. */
  readonly failures: number;
}

/** More than one, since what the handler needs may come back for a moment only. */
const mostFailuresWanted = 3;

/** So many failures without an event that passes are taken for an outage. */
const manyInARow = 10;
