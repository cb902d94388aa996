/**
 * The time, for everything in core and in the drivers that waits or measures. Monotonic: a changed wall clock neither
 * expires nor revives anything.
 */
export interface Clock {
  /** Milliseconds since some fixed moment; never goes back. */
  nowMs(): number;
  /** Calls back once after `ms`, or a little later; returns the function that cancels. Keeps the process alive. */
  after(ms: number, callback: () => void): () => void;
  /** The same, for a timer that may have to let the process end. */
  startTimer(ms: number, callback: () => void): ClockTimer;
}

/** NATS measures times and durations in nanoseconds. */
export const nsPerMs = 1_000_000;

/** A running timer. While `ref`ed, as it is at the start, it keeps the process alive. */
export interface ClockTimer {
  ref(): unknown;
  unref(): unknown;
  cancel(): void;
}

/**
 * The functions of the process as they were when this was loaded. What talks to a server uses these: a test that replaces
 * the app's timers with fake ones goes on publishing, and can close what it has opened.
 */
export const { queueMicrotask, setImmediate } = globalThis;
const { clearTimeout: cancelRealTimer, setTimeout: startRealTimer } = globalThis;

/**
 * The process's own monotonic clock and timers. Those of the moment, so that a test with fake ones moves the delays
 * between attempts and the timeouts.
 */
export const systemClock: Clock = {
  nowMs: () => performance.now(),
  after(ms, callback) {
    const timer = setTimeout(callback, ms);
    return () => clearTimeout(timer);
  },
  startTimer(ms, callback) {
    const timer = setTimeout(callback, ms);
    return { ref: () => timer.ref(), unref: () => timer.unref(), cancel: () => clearTimeout(timer) };
  },
};

/** Resolves after `ms`. Rejects as soon as the signal is aborted, if there is one, with its reason. */
export function pauseFor(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const stop = (): void => {
      cancel();
      reject(signal?.reason as Error);
    };
    const cancel = clock.after(ms, () => {
      signal?.removeEventListener('abort', stop);
      resolve();
    });
    if (signal?.aborted === true) stop();
    else signal?.addEventListener('abort', stop, { once: true });
  });
}

/**
 * Calls back once, as soon as somebody has been waited for long enough; returns the function that cancels. Fake timers of a
 * test may stand still while it closes what it has opened: real time ends such a wait, too, if it is first.
 */
export function afterAtMost(clock: Clock, ms: number, callback: () => void): () => void {
  if (clock !== systemClock || globalThis.setTimeout === startRealTimer) return clock.after(ms, callback);
  const cancel = (): void => {
    cancelFake();
    cancelRealTimer(timer);
  };
  const fire = (): void => {
    cancel();
    callback();
  };
  const cancelFake = clock.after(ms, fire);
  const timer = startRealTimer(fire, ms);
  return cancel;
}

/** Whether the work has ended within so many milliseconds, in whichever way. Never rejects, and leaves no timer behind. */
export function isDoneWithin(ms: number, work: Promise<unknown>, clock: Clock = systemClock): Promise<boolean> {
  return new Promise((resolve) => {
    const cancel = afterAtMost(clock, ms, () => resolve(false));
    const done = (): void => {
      cancel();
      resolve(true);
    };
    work.then(done, done);
  });
}
