import { AsyncLocalStorage } from 'node:async_hooks';

import { afterMicrotasks } from '../util/clock.js';

/** The `emit()` calls of one run of a handler that are not stored yet, and whose error the app does not handle. */
export class RunEmits {
  /** With the error of each that has failed. Created on demand, since a run usually emits nothing. */
  private open: Map<object, Error | undefined> | undefined = undefined;
  private pendingCount = 0;
  private isClosed = false;
  private onSettled: (() => void) | undefined = undefined;

  /** Whether the outcome of the run depends on no event so far. */
  get isEmpty(): boolean {
    return this.open === undefined || this.open.size === 0;
  }

  /** Returns false once the handler has returned: a timer or a queue that it has started is not part of its run. */
  add(event: object): boolean {
    if (this.isClosed) return false;
    (this.open ??= new Map()).set(event, undefined);
    this.pendingCount += 1;
    return true;
  }

  /** The event is stored, or the app handles its error. */
  release(event: object): void {
    const wasPending = this.open?.get(event) === undefined;
    if (this.open?.delete(event) === true && wasPending) this.countSettled();
  }

  fail(event: object, error: Error): void {
    this.open?.set(event, error);
    this.countSettled();
  }

  /** Accepts no further events. */
  close(): void {
    this.isClosed = true;
  }

  /** Closes, and once all events have settled rejects with the first error. Returns undefined if all are stored. */
  untilStored(): Promise<void> | undefined {
    this.close();
    return this.open === undefined || this.open.size === 0 ? undefined : this.waitFor(this.open);
  }

  private async waitFor(open: Map<object, Error | undefined>): Promise<void> {
    if (this.pendingCount > 0) await new Promise<void>((resolve) => (this.onSettled = resolve));
    // An `await` that has begun subscribes in a later microtask, and then takes over the error.
    if (open.size > 0) await afterMicrotasks();
    const [error] = open.values();
    open.clear();
    if (error !== undefined) throw error;
  }

  private countSettled(): void {
    this.pendingCount -= 1;
    if (this.pendingCount === 0) this.onSettled?.();
  }
}

/** Set within a run. The value does not refer to the handled event, since a timer may keep it indefinitely. */
export const currentRunEmits = new AsyncLocalStorage<RunEmits | undefined>();
