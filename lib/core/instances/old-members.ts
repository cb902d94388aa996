import type { Clock } from '../util/clock.js';
import { PeriodicTask } from '../util/periodic-task.js';

/**
 * While events wait in this instance, asks whether its queue group has a member of 0.5.0, which ignores claims. A reply
 * counts until two queries in a row get none. An event needs a claim only after it has waited for most of `ackWaitMs`,
 * so the result is current by then.
 */
export function watchOldMembers({ clock, ackWaitMs, hasBacklog, ask, onChange }: OldMembersSetup): PeriodicTask {
  let unansweredCount = 0;
  const run = (): void => {
    if (!hasBacklog()) return;
    if (unansweredCount === maxUnanswered) onChange(false);
    unansweredCount += 1;
    ask(() => {
      unansweredCount = 0;
      onChange(true);
    });
  };
  const task = new PeriodicTask({ clock, intervalMs: Math.min(ackWaitMs / 4, maxIntervalMs), run });
  task.start();
  return task;
}

interface OldMembersSetup {
  readonly clock: Clock;
  readonly ackWaitMs: number;
  readonly hasBacklog: () => boolean;
  readonly ask: (onReply: () => void) => void;
  readonly onChange: (hasOldMembers: boolean) => void;
}

const maxIntervalMs = 5_000;
const maxUnanswered = 2;
