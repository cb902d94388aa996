import { setMaxListeners } from 'node:events';

/** Turns off Node's warning of a leak, which it gives from a signal's eleventh listener on. */
export function allowManyListeners(signal: AbortSignal): void {
  try {
    setMaxListeners(Infinity, signal);
  } catch {
    // The signal of jsdom is not Node's, and has no limit.
  }
}
