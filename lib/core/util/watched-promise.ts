/**
 * A promise that knows whether its caller handles its error, so that an ignored error can fail the caller's run or transaction.
 * Unlike for a plain promise, `await` calls the `then()` of a subclass.
 */
export class WatchedPromise<T = void> extends Promise<T> {
  /** Whether the caller has awaited or caught it, or a promise that passes its error on. */
  isHandled = false;
  private origin: { isHandled: boolean } = this;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<Fulfilled = T, Rejected = never>(
    onFulfilled?: ((value: T) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((error: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    if (typeof onRejected !== 'function') return this.follow(super.then(onFulfilled));
    this.origin.isHandled = true;
    return super.then(onFulfilled, onRejected);
  }

  override finally(onFinally?: (() => void) | null): Promise<T> {
    return this.follow(super.then().finally(onFinally));
  }

  private follow<Result>(derived: Promise<Result>): Promise<Result> {
    const next = new WatchedPromise<Result>((resolve) => resolve(derived));
    next.origin = this.origin;
    return next;
  }
}
