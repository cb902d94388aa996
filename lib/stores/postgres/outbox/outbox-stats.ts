import type { OutboxStats } from '../../../core/store/outbox-store.js';

const isLater = 'error IS NULL AND due_at IS NOT NULL AND due_at > CAST($1 AS bigint)';

/** The state of a row as `OutboxStats` counts it. `$1` is the current time. */
export const stateColumn = `CASE WHEN error IS NOT NULL THEN 'refused' WHEN ${isLater} THEN 'later' ELSE 'waiting' END`;

/** The columns that `toStats()` reads. `$1` is the current time. */
export const statsColumns = `count(*) AS total, count(error) AS refused, count(*) FILTER (WHERE ${isLater}) AS later,
  min(added_at) FILTER (WHERE NOT (${isLater})) AS oldest`;

export function toStats([total, refused, later, oldest]: readonly unknown[], now: number): OutboxStats {
  return {
    waiting: Number(total) - Number(refused) - Number(later),
    refused: Number(refused),
    later: Number(later),
    oldestMs: Math.max(0, now - Number(oldest ?? now)),
  };
}
