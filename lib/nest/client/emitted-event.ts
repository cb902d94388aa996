import { AsyncResource } from 'node:async_hooks';
import { AsyncSubject, lastValueFrom, of, Subscriber } from 'rxjs';
import type { Observable, Observer, Subscription } from 'rxjs';

import type { PublishReceipt } from '../../core/options/publish.js';
import type { EmitOutcome } from '../../core/publishing/publisher.js';
import { queueMicrotask } from '../../core/util/clock.js';

type PartialObserver = Partial<Observer<PublishReceipt>>;

/**
 * The result of `emit()`. Early and late subscribers all receive the receipt and completion, or the error.
 *
 * An error is reported as unhandled, once, if there is no subscriber at that time, or if a subscriber has no error
 * callback, in which case rxjs would throw an uncaught exception.
 */
export class EmittedEvent extends AsyncSubject<PublishReceipt> {
  private isReported = false;
  private isAwaited = false;

  constructor(private readonly reportUnhandled: (error: Error) => void) {
    super();
  }

  settle(error: Error | undefined, receipt: PublishReceipt | undefined): void {
    if (error !== undefined) {
      // `await` calls `then()` in a microtask, which comes after the one that settles a refused event.
      if (!this.observed)
        queueMicrotask(() => {
          if (!this.isAwaited) this.report(error);
        });
      this.error(error);
      return;
    }
    // Without an error there is a receipt.
    if (receipt !== undefined) this.next(receipt);
    this.complete();
  }

  /**
   * Makes `await` wait for the store. The result is an observable, as the type of `emit()` says, so that a caller can still
   * subscribe to what an async function has returned. It has no `then()`, or it would be awaited again.
   */
  then<Fulfilled, Rejected>(
    onFulfilled?: ((stored: Observable<PublishReceipt>) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((error: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.isAwaited = true;
    return lastValueFrom(this)
      .then((receipt) => of(receipt))
      .then(onFulfilled, onRejected);
  }

  override subscribe(
    observerOrNext?: PartialObserver | ((receipt: PublishReceipt) => void) | null,
    error?: ((error: unknown) => void) | null,
    complete?: (() => void) | null,
  ): Subscription {
    const observer = this.withErrorCallback(toObserver(observerOrNext, error, complete));
    const subscription = super.subscribe(inContext(observer));
    // If an operator unsubscribes its subscriber, this subscription ends too.
    if (observer instanceof Subscriber) observer.add(subscription);
    return subscription;
  }

  private withErrorCallback(observer: PartialObserver): PartialObserver {
    if (typeof observer.error === 'function') return observer;
    return {
      next: (receipt) => observer.next?.(receipt),
      error: (error: unknown) => this.report(error as Error),
      complete: () => observer.complete?.(),
    };
  }

  private report(error: Error): void {
    if (this.isReported) return;
    this.isReported = true;
    this.reportUnhandled(error);
  }
}

function toObserver(
  observerOrNext: PartialObserver | ((receipt: PublishReceipt) => void) | null | undefined,
  error: ((error: unknown) => void) | null | undefined,
  complete: (() => void) | null | undefined,
): PartialObserver {
  // An operator passes its Subscriber, which has an error callback and must not be copied.
  if (typeof observerOrNext === 'object' && observerOrNext !== null) return observerOrNext;
  return {
    ...(observerOrNext == null ? {} : { next: observerOrNext }),
    ...(error == null ? {} : { error }),
    ...(complete == null ? {} : { complete }),
  };
}

/** Calls a subscriber in the async context in which it subscribed, instead of the connection's. */
function inContext(observer: PartialObserver): PartialObserver {
  const context = new AsyncResource('StanEmittedEvent', { requireManualDestroy: true });
  return {
    next: (receipt) => context.runInAsyncScope(() => observer.next?.(receipt)),
    error: (error: unknown) => context.runInAsyncScope(() => observer.error?.(error)),
    complete: () => context.runInAsyncScope(() => observer.complete?.()),
  };
}

/** Settles the promise of `emitAsync()`. Thousands may be pending, so it holds no closure and no `reject`. */
export class PromisedOutcome implements EmitOutcome {
  constructor(private readonly resolve: (receipt: PublishReceipt | Promise<never>) => void) {}

  settle(error: Error | undefined, receipt: PublishReceipt | undefined): void {
    // The cast is safe, since callers pass either an error or a receipt.
    // `resolve(Promise.reject(error))` has the same effect as `reject(error)`.
    this.resolve(error === undefined ? (receipt as PublishReceipt) : Promise.reject(error));
  }
}
