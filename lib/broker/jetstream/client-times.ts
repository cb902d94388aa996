import type { Clock } from '../clock/clock.js';
import { VirtualClock } from '../clock/virtual-clock.js';

/**
 * Converts a client's time to the broker's clock. Clients use the system clock, and a virtual clock may be far from it: an
 * event that is delayed by 15 minutes has to be due after 15 virtual minutes.
 */
export function toBrokerTime(timeMs: number, clock: Clock): number {
  return clock instanceof VirtualClock ? timeMs - Date.now() + clock.nowMs() : timeMs;
}
