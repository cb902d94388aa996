import { isObservable, Observable } from 'rxjs';
import type { Observer, Subscription, UnaryFunction } from 'rxjs';

import { errorText, isError } from '../../core/errors/describe.js';
import type { PublishReceipt } from '../../core/options/publish.js';
import type { RunEmits } from '../../core/publishing/run-emits.js';

/**
 * The result of `emit().pipe()` within a run. Every operator subscribes with an error callback, so only the last subscriber
 * shows whether the app handles errors. The operators claim the event, so a pipeline without an error callback gets a record
 * of its own, which is pending until the event is stored or the pipeline ends.
 */
export class PipedEvent extends Observable<PublishReceipt> {
  private constructor(
    piped: Observable<PublishReceipt>,
    private readonly origin: PipeOrigin,
  ) {
    super((subscriber) => piped.subscribe(subscriber));
  }

  /** Leaves any other result as it is, such as the promise of `pipe(lastValueFrom)`. */
  static wrap(piped: Observable<PublishReceipt>, origin: PipeOrigin): Observable<never> {
    const wrapped: unknown = isObservable(piped) ? new PipedEvent(piped, origin) : piped;
    return wrapped as Observable<never>;
  }

  override pipe(...operators: Operators): Observable<never> {
    return PipedEvent.wrap(super.pipe(...(operators as [])), this.origin);
  }

  override subscribe(
    observerOrNext?: PartialObserver | ((receipt: PublishReceipt) => void) | null,
    error?: ((error: unknown) => void) | null,
    complete?: (() => void) | null,
  ): Subscription {
    const observer = toObserver(observerOrNext, error, complete);
    const { event, run, report } = this.origin;
    const record = typeof observer.error === 'function' ? undefined : run.add();
    if (record === undefined) return super.subscribe(observer);
    // It subscribes first, so that an error after the event is stored stays the app's own.
    const stored = event.subscribe({ next: () => record.store(), error: () => undefined });
    const subscription = super.subscribe({
      next: (value) => observer.next?.(value),
      error: (thrown: unknown) => {
        if (record.state !== 'pending') throw thrown;
        const failure = isError(thrown) ? thrown : new Error(errorText(thrown), { cause: thrown });
        record.fail(failure);
        report(failure);
      },
      complete: () => observer.complete?.(),
    });
    subscription.add(stored);
    // The pipeline has caught the error, or was unsubscribed.
    subscription.add(() => {
      if (record.state === 'pending') record.claim();
    });
    return subscription;
  }
}

interface PipeOrigin {
  readonly event: Observable<PublishReceipt>;
  readonly run: RunEmits;
  readonly report: (error: Error) => void;
}

export type PartialObserver = Partial<Observer<PublishReceipt>>;
export type Operators = UnaryFunction<never, unknown>[];

/** Normalizes the arguments of `subscribe()`. */
export function toObserver(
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
