import { performance, setImmediate, setTimeout } from './base/real-timers.js';

/** What {@link settle} looks at. */
export interface Quietness {
  /** A count that moves with every byte in or out. */
  activity(): number;
  isBusy(): boolean;
  /** True while a client owes an answer. */
  awaitsReply(): boolean;
}

/** Turns of the event loop without a byte moved: by then a client in this process has answered. */
const quietTurns = 6;
/** How long a client that owes an answer is waited for, in real time: it may live in another process, or be dead. */
const maxWaitMs = 200;

/** Resolves when nothing has moved for a few turns of the event loop and no request is open. */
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
