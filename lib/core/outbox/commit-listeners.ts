import { isObject } from '../options/rules.js';

/** Lets the outbox wake its relay as soon as `StanEventStore.transaction()` has committed an event. */
export class CommitListeners {
  private readonly listeners = new WeakMap<object, () => void>();

  add(tx: unknown, listener: () => void): void {
    if (isObject(tx)) this.listeners.set(tx, listener);
  }

  notify(tx: unknown): void {
    if (!isObject(tx)) return;
    this.listeners.get(tx)?.();
    this.listeners.delete(tx);
  }
}
