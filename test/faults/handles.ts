import { eventually, quietFor } from '../support/wait.js';

type Counts = Readonly<Record<string, number>>;

/** Counts the handles that keep the process alive, by kind: sockets, servers, timers. */
function openHandles(): Counts {
  const counts: Record<string, number> = {};
  for (const kind of process.getActiveResourcesInfo()) {
    // The test runner creates these itself.
    if (kind === 'Immediate' || kind === 'PipeWrap' || kind === 'TickObject') continue;
    counts[kind] = (counts[kind] ?? 0) + 1;
  }
  return counts;
}

/**
 * The handles opened since `before`. Fewer is fine: an idle connection to the monitoring port closes after a few
 * seconds.
 */
export function handlesBeyond(before: Counts): Counts {
  const more = Object.entries(openHandles()).map(([kind, count]) => [kind, count - (before[kind] ?? 0)] as const);
  return Object.fromEntries(more.filter(([, count]) => count > 0));
}

/** Waits until the handle counts are stable, since the previous test may still be closing some. */
export async function restingHandles(): Promise<Counts> {
  return eventually(
    async () => {
      const before = openHandles();
      await quietFor(100);
      return JSON.stringify(openHandles()) === JSON.stringify(before) ? before : false;
    },
    { what: 'the handle counts to settle' },
  );
}
