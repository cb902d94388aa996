import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import type { ReplaySkipReason } from '../api/dead-letters.js';
import type { AdminContext } from '../shared/context.js';
import type { IndexEntry } from './entry-table.js';

/** Asks the instances which replays they have acked without running the handler, since the broker knows only the ack. */
export async function findSkippedReplays(
  context: AdminContext,
  queue: string,
  acked: readonly IndexEntry[],
): Promise<Map<number, ReplaySkipReason>> {
  if (acked.length === 0) return new Map();
  const { instances } = await context.instances.query({ subject: replaySubject(queue), sequences: [] });
  const reported = instances.flatMap(({ ackedReplays = [] }) => ackedReplays).flatMap(({ skipped }) => skipped);
  const reasons = new Map(
    reported.map(({ service, subject, sequence, reason }) => [`${service} ${subject} ${sequence}`, reason]),
  );
  return new Map(
    acked.flatMap(({ sequence, service = '', subject = '', eventSequence = 0 }) => {
      const reason = reasons.get(`${service} ${subject} ${eventSequence}`);
      return reason === undefined ? [] : [[sequence, reason]];
    }),
  );
}
