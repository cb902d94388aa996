import { systemClock } from '../core/clock.js';
import type { Clock, ClockTimer } from '../core/clock.js';
import type { Clock as BrokerClock, TimerPurpose } from '../broker/clock/clock.js';

/**
 * The time of an app under test: it goes on as it always does, and `advance()` adds to it. So a short retry comes by itself,
 * and a long one with the broker's clock.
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
    after: (ms, callback) => {
      const timer = start(ms, callback, 'event');
      return () => timer.cancel();
    },
    // By these, drivers look whether a server is still there.
    startTimer: (ms, callback) => start(ms, callback, 'lookForLife'),
  };
}
