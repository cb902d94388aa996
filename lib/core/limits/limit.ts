/**
 * Something that each run needs besides a slot. Handlers that share it are served in turn.
 *
 * The order of a handler's limits matters. The scheduler takes them one by one, and keeps the earlier ones while it waits
 * for a later one. So a limit that takes nothing comes first, and only the last one may have `release()`.
 */
export interface Limit {
  /** How many runs it can let start at the same moment. */
  readonly burst: number;
  /**
   * While it is true, the events that wait for it, and those that run, get in-progress acks if the broker has them.
   * Otherwise an event that waits too long is redelivered, possibly to another instance, which counts that delivery
   * towards `maxDeliveries`.
   */
  readonly mayOutlastAckWait: boolean;
  /**
   * Takes what one run needs. If that is not available, the user waits for `onAvailable()`. A waiting user may call it again
   * at any time, for example at each redelivery, so a refusal must not count as another request.
   */
  tryTake(user: LimitUser): boolean;
  /** Ends the user's wait. */
  cancel(user: LimitUser): void;
  /** Returns what a run has taken. Omitted if the run uses it up. */
  release?(): void;
}

/** A handler's scheduler, or the queue of one key. */
export interface LimitUser {
  /** Until this returns, one call of `tryTake()` succeeds. Must not throw. */
  onAvailable(): void;
}
