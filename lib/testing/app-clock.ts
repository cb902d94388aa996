import type { TimerPurpose } from '../broker/clock/clock.js';
import type { VirtualClock } from '../broker/clock/virtual-clock.js';
import { systemClock } from '../core/util/clock.js';
import type { Clock, ClockTimer } from '../core/util/clock.js';

/**
 * The clock of an app under test: real time plus `advance()`. A short retry delay elapses by itself, and a long one
 * when the broker's clock is advanced.
 * @param onStop - called when the clock reaches a date that was passed to `stopAt()`
 */
export function createAppClock(broker: VirtualClock, onStop: () => void, hasVirtualRates = false): Clock {
  const epochMs = (): number => systemClock.epochMs() + broker.advancedMs;
  const stops = new Set<number>();
  const start = (ms: number, callback: () => void, purpose: TimerPurpose): ClockTimer => {
    const fire = (): void => {
      cancel();
      callback();
    };
    const real = systemClock.startTimer(ms, fire);
    const virtual = broker.after(ms, fire, purpose);
    const cancel = (): void => {
      real.cancel();
      virtual.cancel();
    };
    return { ref: () => real.ref(), unref: () => real.unref(), cancel };
  };
  return {
    nowMs: () => systemClock.nowMs() + broker.advancedMs,
    epochMs,
    realTime: systemClock,
    scheduleTime: {
      epochMs: () => broker.nowMs(),
      startTimer: (ms, callback) => startVirtualTimer(broker, ms, callback),
    },
    ...(hasVirtualRates && { rateTime: createRateClock(broker) }),
    after: (ms, callback) => {
      const timer = start(ms, callback, 'event');
      return () => timer.cancel();
    },
    startTimer: (ms, callback) => start(ms, callback, 'poll'),
    stopAt: (dateMs) => {
      const delayMs = Math.max(0, Math.ceil(dateMs - epochMs()));
      const dueMs = broker.nowMs() + delayMs;
      if (stops.has(dueMs)) return;
      stops.add(dueMs);
      broker.after(delayMs, () => {
        stops.delete(dueMs);
        onStop();
      });
    },
  };
}

/** It starts at 0, so that the intervals of a rate have the same boundaries in every run of a test. */
function createRateClock(broker: VirtualClock): Clock {
  return {
    nowMs: () => broker.advancedMs,
    epochMs: () => broker.advancedMs,
    realTime: systemClock,
    after: (ms, callback) => {
      const timer = broker.after(ms, callback);
      return () => timer.cancel();
    },
    startTimer: (ms, callback) => startVirtualTimer(broker, ms, callback),
  };
}

function startVirtualTimer(broker: VirtualClock, ms: number, callback: () => void): ClockTimer {
  const timer = broker.after(ms, callback);
  return { ref: () => undefined, unref: () => undefined, cancel: () => timer.cancel() };
}
