import { types } from 'node:util';

/** A timer that was started on a {@link Clock}. */
export interface ClockTimer {
  /** Idempotent; harmless after the timer has fired. */
  cancel(): void;
}

/**
 * Decides whether a virtual clock stops for a timer. If it does not, the timer fires late, at the next stop. At a stop,
 * heartbeats fire first, then events and polls, then liveness checks, and clients can reply after each group.
 * - `event`: the clock always stops.
 * - `heartbeat`, `poll`: the clock never stops.
 * - `liveness`: the next check of a client that has just responded. The clock stops, unless the timer was started during
 *   the current advance and that advance is long.
 */
export type TimerPurpose = 'event' | 'heartbeat' | 'poll' | 'liveness';

/** The broker's only source of time. Nothing in the broker reads another clock, so a virtual one moves all of it. */
export interface Clock {
  /** Milliseconds since 1970. */
  nowMs(): number;
  /** Nanoseconds since 1970. */
  nowNs(): bigint;
  /** Calls `callback` once, `delayMs` from now. Never keeps the process alive. */
  after(delayMs: number, callback: () => void, purpose?: TimerPurpose): ClockTimer;
  /** Holds back every callback until `resume()`; those that came due meanwhile then fire in order. */
  pause(): void;
  resume(): void;
}

/** Runs `task` and passes any error or rejection to `onFailure`. An error thrown from a timer would end the process. */
export function attempt(task: () => unknown, onFailure: (thrown: unknown) => void): void {
  try {
    const returned = task();
    if (types.isPromise(returned)) returned.then(undefined, onFailure);
  } catch (thrown) {
    onFailure(thrown);
  }
}
