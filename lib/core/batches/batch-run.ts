import type { HandlerDelivery } from '../delivery/run.js';
import { BatchRerunError } from '../errors/delivery.js';
import type { InboxOptions } from '../options/exactly-once.js';
import type { ResolvedSubscriptionOptions } from '../options/subscription.js';
import type { ProblemRegistry } from '../reports/problems.js';
import type { Clock } from '../util/clock.js';
import { hideInternals } from '../util/hide-internals.js';
import type { WatchedPromise } from '../util/watched-promise.js';
import type { InboxRecord, InboxTarget } from './batch-inbox.js';

/**
 * One run of a handler, as the batches that it adds to see it. If a write fails, an item that it has spoiled cannot be
 * written again, so the handler runs again to create a fresh one. That happens within the same delivery and attempt,
 * whatever the handler or its filters make of the rejected `add()`.
 */
export class BatchRun {
  static {
    hideInternals(this.prototype);
  }

  /** The inbox ids that this run has added. */
  readonly records: InboxRecord[] = [];
  /** Items that a failed write has spoiled, with its error. */
  staleItems: Map<unknown, unknown> | undefined;
  /** By batch, the size of the largest write that may contain this run's items. */
  private maxSizes: ReadonlyMap<object, number> | undefined;
  /** Reruns that did not make a write smaller. */
  private repeats: number;
  private needsRerun = false;
  private hasFailed = false;
  private hasReturned = false;
  private pendingAdds = 0;
  /** The calls that have failed before the handler returned. */
  private readonly failedAdds: { readonly added: WatchedPromise; readonly error: unknown }[] = [];
  /** Set while the handler has returned, and its run waits for `pendingAdds`. */
  private wait: AddWait | undefined;

  /** @param context - with the ack mode `'manual'`, the handler may end before its `add()` */
  constructor(
    readonly scope: BatchScope,
    readonly delivery: HandlerDelivery,
    private readonly context: { readonly isAwaited: boolean },
    previous?: BatchRun,
  ) {
    this.maxSizes = previous?.maxSizes;
    this.repeats = previous?.repeats ?? 0;
  }

  addStarted(): void {
    this.pendingAdds += 1;
  }

  /** Returns whether the run reports the error, in case the handler does not await `added`. */
  addFailed(added: WatchedPromise, error: unknown): boolean {
    if (this.wait !== undefined) this.wait.failure ??= { error };
    else if (this.acksOnReturn && !this.hasReturned && this.delivery.isHandlerRunning === true)
      this.failedAdds.push({ added, error });
    else return false;
    return true;
  }

  addEnded(): void {
    this.pendingAdds -= 1;
    this.checkWait();
  }

  /**
   * Waits for the `add()` calls that are pending when the handler returns. Rejects with the first error of those calls, or of
   * an earlier one that the handler has ignored. Returns undefined if there is nothing to wait for or to report.
   */
  whenAdded(): Promise<void> | undefined {
    this.hasReturned = true;
    const failure = this.failedAdds.find(({ added }) => !added.isHandled);
    if (!this.acksOnReturn || (this.pendingAdds === 0 && failure === undefined)) return undefined;
    return new Promise((resolve, reject) => {
      this.wait = { resolve, reject, failure };
      this.checkWait();
    });
  }

  /** Returns the rerun if one is needed. Its outcome replaces that of this run. */
  ended(hasFailed: boolean): Promise<void> | undefined {
    this.hasFailed = hasFailed;
    return this.needsRerun ? this.scope.rerun(this) : undefined;
  }

  /** False once the handler has ended, or its event has been given up without it. */
  isWaiting(): boolean {
    return this.context.isAwaited && this.delivery.isAbandoned !== true;
  }

  /** Whether its items need no write, because the next run or a replay of the event adds them again. */
  isSuperseded(): boolean {
    if (this.delivery.isAbandoned === true) return true;
    return !this.context.isAwaited && (this.needsRerun || (this.hasFailed && !this.delivery.isSettled()));
  }

  getMaxSize(batch: object): number {
    return this.maxSizes?.get(batch) ?? Infinity;
  }

  /**
   * Asks for fresh items, to be written at most `maxSize` at a time. Returns the error to reject `add()` with, or undefined
   * if the handler has run too often without getting closer to the item that fails.
   */
  requestRerun(batch: object, maxSize: number): BatchRerunError | undefined {
    if (maxSize < this.getMaxSize(batch)) this.maxSizes = new Map(this.maxSizes).set(batch, maxSize);
    else if (!this.needsRerun) {
      if (this.repeats >= maxRepeats) return undefined;
      this.repeats += 1;
    }
    const startsNow = !this.needsRerun && !this.context.isAwaited;
    this.needsRerun = true;
    // Nothing waits for this rerun. If it fails, an event that it has not acked is redelivered.
    if (startsNow) this.scope.rerun(this).catch(() => undefined);
    return this.createRerunError();
  }

  createRerunError(): BatchRerunError {
    const { subject, sequence } = this.delivery.message;
    return new BatchRerunError(subject, sequence);
  }

  private get acksOnReturn(): boolean {
    return this.scope.options.ackMode === 'afterHandler';
  }

  private checkWait(): void {
    const { wait } = this;
    if (wait === undefined || this.pendingAdds > 0) return;
    this.wait = undefined;
    if (wait.failure === undefined) wait.resolve();
    else wait.reject(wait.failure.error);
  }
}

interface AddWait {
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
  failure: { readonly error: unknown } | undefined;
}

/** As often as a transaction is repeated after a conflict. */
const maxRepeats = 5;

/** What a `StanBatch` knows about the handler that adds to it. */
export interface BatchScope {
  readonly name: string;
  readonly options: ResolvedSubscriptionOptions;
  readonly clock: Clock;
  readonly problems: ProblemRegistry;
  /** Decodes the event again, since the payload may be the item, and runs the handler with a new context. */
  rerun(previous: BatchRun): Promise<void>;
  /**
   * @returns undefined for a batch without `inbox`
   * @throws InvalidOptionError (STAN_INVALID_OPTION), HandlerConflictError (STAN_HANDLER_CONFLICT)
   */
  resolveTarget(inbox: InboxOptions | undefined): InboxTarget | undefined;
}
