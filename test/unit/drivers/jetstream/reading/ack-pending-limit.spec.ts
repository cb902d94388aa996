import { expect, it } from 'vitest';
import type { ConsumerInfo } from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { AckPendingLimit } from '../../../../../lib/drivers/jetstream/reading/ack-pending-limit.js';
import { FakeClock } from '../../../../support/fake-clock.js';

const maxInFlight = 16;
const full = { config: { max_ack_pending: 100 }, delivered: { stream_seq: 100 }, num_ack_pending: 100, num_pending: 5 };

/** Checks a full consumer once per ack wait, while the process holds these numbers of events. */
function listProblems(heldCounts: readonly number[]): string[] {
  const clock = new FakeClock();
  const reported = new Map<object, string>();
  const problems = {
    get: reported.get.bind(reported),
    report: reported.set.bind(reported),
    clear: () => reported.clear(),
  };
  const host = { clock, reconnector: { problems }, onWarning: () => undefined };
  const limit = new AckPendingLimit({ subject: 'due', ackWaitMs: 1_000, maxInFlight }, host as never);
  for (const heldCount of heldCounts) {
    limit.check(full as ConsumerInfo, heldCount);
    clock.advanceSync(1_000);
  }
  return [...reported.values()];
}

it('reports a full max_ack_pending while the deferred events keep being retried', () => {
  expect(listProblems([0, maxInFlight, 3, 1, 2])).toMatchObject([
    { kind: 'stall', cause: expect.stringContaining('max_ack_pending of 100') },
  ]);
});

it('leaves a full maxInFlight to the pipeline', () => {
  expect(listProblems(Array.from({ length: 5 }, () => maxInFlight))).toEqual([]);
});
