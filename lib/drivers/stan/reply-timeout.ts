import { setImmediate } from '../../core/util/clock.js';
import type { Clock } from '../../core/util/clock.js';

/**
 * Starts a time limit on a reply from the server, and returns the function that cancels it. After a handler has blocked
 * the event loop, a plain timer fires before the reply is read, or even before the request is written. So this limit
 * runs in steps, and a block of any length uses up only one step.
 * @param after - starts the timer of a step, which decides whether a test's fake timers apply
 */
export function startReplyTimeout(clock: Clock, ms: number, onTimeout: () => void, after = afterClockTime): () => void {
  let isCancelled = false;
  let cancelStep: () => void;
  const expire = (): void => {
    if (!isCancelled) onTimeout();
  };
  const wait = (leftMs: number): void => {
    const stepMs = Math.min(leftMs, Math.ceil(ms / stepCount));
    cancelStep = after(clock, stepMs, () => {
      if (leftMs > stepMs) wait(leftMs - stepMs);
      // Sockets are read between the timers and the immediates.
      else setImmediate(expire);
    });
  };
  wait(ms);
  return () => {
    isCancelled = true;
    cancelStep();
  };
}

/** The vendor's timeout for a request that has a reply timeout of `ms`. It only frees a request without a reply. */
export function toVendorTimeoutMs(ms: number): number {
  return Math.max(ms, 120_000);
}

const stepCount = 8;

const afterClockTime = (clock: Clock, ms: number, callback: () => void): (() => void) => clock.after(ms, callback);
