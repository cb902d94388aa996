import { setImmediate } from './clock.js';

const { setInterval, clearInterval, performance } = globalThis;

/**
 * Returns a function that gives the time, by the system clock, up to which the event loop has read its sockets. That is at
 * most `intervalMs` ago, unless the process was blocked.
 */
export function watchSocketReads(closed: AbortSignal): () => number {
  let readUpToMs = performance.now();
  const record = (atMs: number): void => void (readUpToMs = atMs);
  // Sockets are read between the timers and the immediates.
  const timer = setInterval(() => setImmediate(record, performance.now()), intervalMs).unref();
  if (closed.aborted) clearInterval(timer);
  else closed.addEventListener('abort', () => clearInterval(timer), { once: true });
  // A jump of a test's fake clock must not look like a blocked process.
  return () => (globalThis.performance === performance ? readUpToMs : Infinity);
}

const intervalMs = 100;
