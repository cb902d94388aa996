import { AsyncLocalStorage } from 'node:async_hooks';

import { transactionContext } from '../transactions/transaction-context.js';
import type { TransactionTracker } from '../transactions/transaction-tracker.js';
import type { WriteWatch } from '../transactions/write-watch.js';

/**
 * Decides what a `TransactionHost` gives to the handler of one transaction. In two cases, the host's own `tx` would autocommit:
 *
 * - The guard and the interceptor of nestjs-cls start an empty context. The handler then gets the open transaction back.
 * - The run has failed, and one of its branches is still going. That gets the pool so that it can read, and the run's write watch
 *   resumes. Where the watch could not refuse a write, it gets the rolled-back transaction instead.
 */
export class HostRun {
  private isOpen = true;
  private isContextEmpty = false;
  private failedAtMs: number | undefined;
  /** Undefined if the store does not know the pool. */
  private watch: WriteWatch | undefined;

  /** @param database - the host's `tx` outside of a transaction */
  constructor(
    private readonly host: object,
    readonly tx: unknown,
    private readonly database: unknown,
    private readonly tracker: TransactionTracker,
  ) {}

  /** Calls the handler's method. */
  call<T>(method: () => T): T {
    const host = this.host as Host;
    if ((host as Partial<Host>).isTransactionActive === undefined) return method();
    this.isContextEmpty ||= !host.isTransactionActive();
    this.watch ??= transactionContext.getStore()?.watch;
    return storages.getOrInsertComputed(host, patchHost).run(this, method);
  }

  end(): void {
    this.isOpen = false;
  }

  fail(): void {
    this.failedAtMs = performance.now();
  }

  /** Returns undefined if the host decides. */
  getTx(): unknown {
    const untilMs = this.getFailedUntilMs();
    if (untilMs === undefined) return this.isOpen && this.isContextEmpty ? this.tx : undefined;
    if (!this.mayUsePool()) return this.tx;
    transactionContext.getStore()?.watch?.resume(untilMs);
    return this.database;
  }

  /**
   * Returns undefined if the host decides. A failed run counts as active, so that `@Transactional()` joins it and can read. Within
   * `allowOutsideWrites()` that would autocommit each write, so the host must begin a new transaction there.
   */
  isActive(): boolean | undefined {
    if (this.getFailedUntilMs() === undefined) return this.isOpen && this.isContextEmpty ? true : undefined;
    return !this.mayUsePool() || transactionContext.getStore()?.watch !== undefined;
  }

  private getFailedUntilMs(): number | undefined {
    const { tracker } = this;
    // The library reports a failure only after the round trip of its ROLLBACK. A given-up handler may still be running.
    if (this.watch?.isRunning === false && tracker.failure !== undefined && !tracker.isAbandoned)
      this.failedAtMs ??= performance.now();
    if (this.failedAtMs === undefined) return undefined;
    const untilMs = this.failedAtMs + keepFailedMs;
    return performance.now() < untilMs ? untilMs : undefined;
  }

  /** A `store.transaction()` that joins has a tracker of its own, and must not take the pool for a transaction. */
  private mayUsePool(): boolean {
    const isOwnScope = transactionContext.getStore()?.tracker === this.tracker;
    return isOwnScope && this.watch !== undefined && this.database !== undefined;
  }
}

/** Not forever, since a timer that a failed run has created keeps its async context. */
const keepFailedMs = 30_000;

/** The host has no way to take a transaction, so three of its public members ask the current run first. */
function patchHost(host: Host): Storage {
  const storage: Storage = new AsyncLocalStorage();
  const original = Object.create(Reflect.getPrototypeOf(host), Object.getOwnPropertyDescriptors(host)) as Host;
  const getOriginalTx = (): unknown => Reflect.get(original, 'tx', host);
  const getRun = (): HostRun | undefined => {
    const run = storage.getStore();
    // The app may have begun another transaction, as with `Propagation.RequiresNew`.
    return run !== undefined && original.isTransactionActive.call(host) && getOriginalTx() !== run.tx ? undefined : run;
  };
  const members: Host = {
    get tx() {
      return getRun()?.getTx() ?? getOriginalTx();
    },
    isTransactionActive: () => getRun()?.isActive() ?? original.isTransactionActive.call(host),
    withoutTransaction: (work) => {
      const run = (): unknown => storage.run(undefined, () => original.withoutTransaction.call(host, work));
      const scope = transactionContext.getStore();
      return scope === undefined ? run() : transactionContext.run({ ...scope, isWithoutTransaction: true }, run);
    },
  };
  Object.defineProperties(host, Object.getOwnPropertyDescriptors(members));
  return storage;
}

type Storage = AsyncLocalStorage<HostRun | undefined>;

const storages = new WeakMap<Host, Storage>();

interface Host {
  readonly tx: unknown;
  readonly isTransactionActive: () => boolean;
  readonly withoutTransaction: (work: () => unknown) => unknown;
}
