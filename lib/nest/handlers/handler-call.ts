import type { HandlerDelivery } from '../../core/delivery/run.js';
import { currentRunEmits, RunEmits } from '../../core/publishing/run-emits.js';
import { failOnceMethodEnds, untilMethodEnds } from '../patches/method-tracking.js';
import type { StanContext } from '../stan-context.js';
import type { FilterWarnings } from './filter-warnings.js';
import { runBetweenHooks } from './processing-hooks.js';
import type { ProcessingHooks } from './processing-hooks.js';
import type { SubscribableHandler } from './subscribable-handler.js';
import { untilHandled } from './until-handled.js';

/**
 * One call of a handler through Nest. It waits for Nest's promise, for the work that the method has returned, for the
 * `emit()` calls that it has ignored, and for any reruns that its batches ask for. Most calls need only the first wait, so
 * each of the others adds a promise only if it has something to wait for.
 */
export class HandlerCall {
  private readonly emits: RunEmits | undefined;

  constructor(
    private readonly observed: { readonly handler: SubscribableHandler; readonly filterWarnings: FilterWarnings },
    private readonly context: StanContext,
    private readonly delivery: HandlerDelivery,
  ) {
    // In the other ack modes, waiting for the `emit()` calls that the run ignores would only hold a slot.
    this.emits = observed.handler.options.ackMode === 'afterHandler' ? new RunEmits() : undefined;
  }

  /** Rejects if the handler fails. An abort is applied here, inside the transaction of a gate, which would otherwise commit half a job. */
  run(data: unknown, hooks: ProcessingHooks | undefined): Promise<void> {
    this.delivery.handlerCalled();
    // The pipeline gives each run its own async scope. Leaving the store again, as `run()` does, would cost 3% of a delivery.
    currentRunEmits.enterWith(this.emits);
    const outcome =
      hooks === undefined
        ? this.callNest(data).then(
            (result) => this.endAfter(this.untilWorkEnds(result)),
            (error: unknown) => this.endAfter(this.failOnceWorkEnds(error)),
          )
        : this.runBetween(hooks, data);
    this.context.isAwaited = true;
    return outcome;
  }

  /** The end hook does not wait for the `emit()` calls. */
  private async runBetween(hooks: ProcessingHooks, data: unknown): Promise<void> {
    const call = (): Promise<void> =>
      this.callNest(data).then(
        (result) => this.untilWorkEnds(result),
        (error: unknown) => this.failOnceWorkEnds(error),
      );
    // A start hook may call `done` from another async context.
    await this.endAfter(runBetweenHooks(hooks, this.context, () => currentRunEmits.run(this.emits, call)));
  }

  private callNest(data: unknown): Promise<unknown> {
    const { callback } = this.observed.handler;
    try {
      // `then()` of a Promise subclass may return anything; `Promise.resolve()` normalizes that.
      return Promise.resolve(callback(data, this.context));
    } catch (error) {
      return rejectWith(error);
    }
  }

  private untilWorkEnds(result: unknown): Promise<void> | undefined {
    try {
      return untilMethodEnds(this.context, this.methodLimitMs, untilHandled(this.context, result));
    } catch (error) {
      // A getter of the result has thrown.
      return rejectWith(error);
    }
  }

  private failOnceWorkEnds(error: unknown): Promise<never> {
    return failOnceMethodEnds(this.context, this.methodLimitMs, error);
  }

  /** With `timeoutMs`, a method that outlives its interceptor is aborted and awaited like any other. */
  private get methodLimitMs(): number | undefined {
    const { timeoutMs, ackWaitMs } = this.observed.handler.options;
    return timeoutMs === undefined ? ackWaitMs : undefined;
  }

  /** Ends the call once `work` and the `emit()` calls have settled. Throws or rejects if the call has failed. */
  private endAfter(work: Promise<void> | undefined): Promise<void> | undefined {
    const pending = work ?? this.emits?.untilStored();
    if (pending === undefined) return this.succeed();
    return pending.then(
      () => (work === undefined ? this.succeed() : this.endAfter(undefined)),
      (error: unknown) => this.fail(error),
    );
  }

  private succeed(): Promise<void> | undefined {
    this.context.isAwaited = false;
    const rerun = this.context.batchRun?.ended(false);
    if (rerun === undefined) this.delivery.handlerReturned();
    return rerun;
  }

  private fail(error: unknown): Promise<void> {
    const { context } = this;
    this.emits?.close();
    context.isAwaited = false;
    const rerun = context.batchRun?.ended(true);
    if (rerun !== undefined) return rerun;
    this.observed.filterWarnings.onFailure(context, error);
    throw this.delivery.handlerThrew(error);
  }
}

function rejectWith(error: unknown): Promise<never> {
  // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- what the handler throws is handed on as it is
  return Promise.reject(error);
}
