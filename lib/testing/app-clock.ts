import { systemClock } from '../core/clock.js';
import type { Clock, ClockTimer } from '../core/clock.js';
import type { Clock as BrokerClock, TimerPurpose } from '../broker/clock/clock.js';

/**
 * The clock of an app under test: real time plus `advance()`. A short retry delay elapses by itself, and a long one
 * when the broker's clock is advanced.
 */
export function createAppClock(broker: BrokerClock): Clock {
  const startedMs = broker.nowMs();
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
    nowMs: () => systemClock.nowMs() + broker.nowMs() - startedMs,
    epochMs: () => systemClock.epochMs() + broker.nowMs() - startedMs,
    realTime: systemClock,
    after: (ms, callback) => {
      const timer = start(ms, callback, 'event');
      return () => timer.cancel();
    },
    // Drivers use these timers for liveness checks.
    startTimer: (ms, callback) => start(ms, callback, 'lookForLife'),
  };
}
