import { systemClock } from '../../core/clock.js';

/** A client always gets this much time, for events that only wait for their ack. */
const minDrainMs = 300;

/** If a client closes later than this after a server, it is another stop. */
const sameStopMs = 1_000;

/** How long the broker may take to close a session if the app could not drain in time. */
export const forcedCloseTimeoutMs = 200;

let lastStop = { beganAtMs: -Infinity, endedAtMs: -Infinity };

/**
 * Records how long a `ServerStan` takes to stop. Nest stops clients after servers, and one time limit holds for both.
 */
export async function noteStop(stopping: Promise<void>): Promise<void> {
  const beganAtMs = systemClock.nowMs();
  await stopping;
  lastStop = { beganAtMs, endedAtMs: systemClock.nowMs() };
}

/** The time that a client has left to drain. */
export function timeLeft(drainTimeoutMs: number): number {
  const nowMs = systemClock.nowMs();
  if (nowMs - lastStop.endedAtMs > sameStopMs) return drainTimeoutMs;
  const leftMs = drainTimeoutMs - (nowMs - lastStop.beganAtMs);
  return Math.min(drainTimeoutMs, Math.max(minDrainMs, leftMs));
}
