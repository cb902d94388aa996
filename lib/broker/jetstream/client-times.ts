import type { Clock } from '../clock/clock.js';

/**
 * When the broker's clock shows a time that a client has named. Clients go by the clock of the machine, and a virtual one may
 * be far from it: an event for in 15 minutes comes after 15 minutes on either.
 */
export function toBrokerTime(timeMs: number, clock: Clock): number {
  return timeMs - Date.now() + clock.nowMs();
}
