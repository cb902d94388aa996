import { vi } from 'vitest';
import { cleanUpAfterTest } from './cleanup.js';

/**
 * For a test in which a short timeout must expire for one request but not for the others. Until the test ends, time
 * passes no faster than in reality, and by at most 5 ms per turn of the event loop. A reply from a broker in this
 * process takes a few turns, so it beats the timeout however busy the machine is. Call it before creating a client.
 */
export function useEventLoopTime(): void {
  vi.useFakeTimers({
    toFake: ['setTimeout', 'clearTimeout', 'performance'],
    shouldAdvanceTime: true,
    advanceTimeDelta: 5,
  });
  cleanUpAfterTest(() => vi.useRealTimers());
}

/** Until the test ends, `performance.now()` follows real time, but stands still within each turn of the event loop. */
export function freezeClockWithinTurns(): void {
  const realNow = performance.now.bind(performance);
  let nowMs: number | undefined;
  const spy = vi.spyOn(performance, 'now').mockImplementation(() => {
    if (nowMs === undefined) setImmediate(() => (nowMs = undefined));
    return (nowMs ??= realNow());
  });
  cleanUpAfterTest(() => spy.mockRestore());
}
