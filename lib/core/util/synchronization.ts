/** Runs asynchronous operations one at a time, in the order of the calls. */
export class Mutex {
  private last: Promise<unknown> = Promise.resolve();

  /** An operation that rejects does not affect later ones. */
  run<Result>(operation: () => Result | Promise<Result>): Promise<Result> {
    const result = this.last.then(operation);
    this.last = result.catch(() => undefined);
    return result;
  }
}

/** Lets callers wait until their owner has no work left. */
export class IdleSignal {
  private waiters: (() => void)[] = [];

  constructor(private readonly isIdle: () => boolean) {}

  wait(): Promise<void> {
    return this.isIdle() ? Promise.resolve() : new Promise((resolve) => this.waiters.push(resolve));
  }

  /** Call it whenever the owner may have become idle. Cheap while nobody waits. */
  check(): void {
    if (this.waiters.length === 0 || !this.isIdle()) return;
    for (const wake of this.waiters.splice(0)) wake();
  }
}
