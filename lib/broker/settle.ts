import { performance, setImmediate, setTimeout } from './base/real-timers.js';

/** The state that {@link settle} polls. */
export interface Quietness {
  /** A counter that increases with all traffic. */
  activity(): number;
  isBusy(): boolean;
  /** True while a request to a client has no reply. */
  awaitsReply(): boolean;
}

/** After this many event loop turns without traffic, a client in this process has replied. */
const quietTurns = 6;
/** How long to wait for a client's reply, in real time: the client may be in another process, or dead. */
const maxWaitMs = 200;

/** Resolves when there was no traffic for a few turns of the event loop and no request is open. */
export async function settle(quietness: Quietness): Promise<void> {
  const startedMs = performance.now();
  let seen = quietness.activity();
  for (let quiet = 0; quiet < quietTurns; quiet += 1) {
    await nextTurn();
    const owed = quietness.awaitsReply() && performance.now() - startedMs < maxWaitMs;
    if (owed) await briefly();
    if (owed || quietness.isBusy() || quietness.activity() !== seen) quiet = 0;
    seen = quietness.activity();
  }
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

function briefly(): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, 1);
  });
}
