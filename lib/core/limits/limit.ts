/** Something that each run needs besides a slot, and that the handlers of a server share. They are served in turn. */
export interface Limit {
  /** How many runs it can let start at the same moment. */
  readonly burst: number;
  /** Takes what one run needs. If that is not available, the user waits for `onAvailable()`. */
  tryTake(user: LimitUser): boolean;
  /** Ends the user's wait. */
  cancel(user: LimitUser): void;
  /** Returns what a run has taken. Omitted if the run uses it up. */
  release?(): void;
}

/** A handler's scheduler. */
export interface LimitUser {
  /** Until this returns, one call of `tryTake()` succeeds. Must not throw. */
  onAvailable(): void;
}
