import { systemClock } from '../../core/util/clock.js';

/** A client always gets this long to drain, for publishes that only wait for their ack. */
const minDrainMs = 300;

/** A client that closes later than this after a server belongs to a different shutdown. */
const sameShutdownMs = 1_000;

/** How long the broker may take to close a session after a drain has timed out. */
export const forcedCloseTimeoutMs = 200;

let lastStop = { spentMs: 0, endedAtMs: -Infinity };

/** Records how long a server took to drain and close. Nest closes clients after servers, and both share one timeout. */
export function recordServerStop(spentMs: number): void {
  lastStop = { spentMs, endedAtMs: systemClock.nowMs() };
}

/** Records a drain that ran beside that of the server which has just stopped. */
export function recordParallelDrain(spentMs: number): void {
  lastStop = { ...lastStop, spentMs: Math.max(lastStop.spentMs, spentMs) };
}

/** How long a client may still drain. */
export function getRemainingDrainMs(drainTimeoutMs: number): number {
  const sinceMs = systemClock.nowMs() - lastStop.endedAtMs;
  if (sinceMs > sameShutdownMs) return drainTimeoutMs;
  return Math.min(drainTimeoutMs, Math.max(minDrainMs, drainTimeoutMs - lastStop.spentMs - sinceMs));
}
