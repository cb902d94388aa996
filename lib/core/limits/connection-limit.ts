import type { StanEventStore } from '../store/event-store.js';
import type { Limit, LimitUser } from './limit.js';

/** Lets a handler with `inbox` or `version` start only when the event store has a connection for it. */
export class ConnectionLimit implements Limit {
  /** Each instance has its own pool, so another one may be able to start the event. */
  readonly mayOutlastAckWait = false;
  private readonly waiting = new Set<LimitUser>();
  /** The user whose turn it is. */
  private holder: LimitUser | undefined;
  private used = 0;

  constructor(private readonly store: Pick<StanEventStore, 'maxTransactions'>) {}

  get burst(): number {
    const max = this.store.maxTransactions?.();
    // A deep mock of the store returns another mock.
    return typeof max === 'number' ? max : Infinity;
  }

  tryTake(user: LimitUser): boolean {
    if (this.used >= this.burst || (this.waiting.size > 0 && this.holder !== user)) {
      this.waiting.add(user);
      return false;
    }
    this.holder = undefined;
    this.used += 1;
    return true;
  }

  cancel(user: LimitUser): void {
    this.waiting.delete(user);
  }

  release(): void {
    this.used -= 1;
    this.serve();
  }

  /** Gives the free connections to the waiting users. Call it when the store's limit may have grown. */
  serve(): void {
    for (const user of this.waiting) {
      if (this.used >= this.burst) return;
      this.waiting.delete(user);
      this.holder = user;
      user.onAvailable();
      this.holder = undefined;
    }
  }
}
