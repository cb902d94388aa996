import { isObject } from '../options/rules.js';

/** Notifies the relay when `StanEventStore.transaction()` has ended, so that it need not poll for the commit of an event. */
export class CommitListeners {
  /** By open transaction. */
  private readonly listeners = new WeakMap<object, (() => void)[]>();

  /** Runs `work` in a transaction. The listeners are also called after a failure, which may only be a lost reply to the commit. */
  async run<Tx, T>(begin: (work: (tx: Tx) => Promise<T>) => Promise<T>, work: (tx: Tx) => Promise<T>): Promise<T> {
    let used: Tx | undefined;
    try {
      return await begin((tx) => {
        // An adapter may repeat the work in another transaction.
        this.notify(used);
        // A Knex transaction is a function.
        if (isObject(tx) || typeof tx === 'function') this.listeners.getOrInsert(tx, []);
        return work((used = tx));
      });
    } finally {
      this.notify(used);
    }
  }

  /**
   * Returns the handle for the relay to watch, unless `tx` comes from `run()`. The relay then gets the handle at the end of that
   * call, since it may have joined a transaction of the app that commits later.
   */
  add<Handle>(tx: unknown, handle: Handle, onCommit: (handle: Handle) => void): Handle | undefined {
    const listeners = this.listeners.get(tx as object);
    listeners?.push(() => onCommit(handle));
    return listeners === undefined ? handle : undefined;
  }

  private notify(tx: unknown): void {
    const listeners = this.listeners.get(tx as object);
    if (listeners === undefined) return;
    this.listeners.delete(tx as object);
    for (const listener of listeners) listener();
  }
}
