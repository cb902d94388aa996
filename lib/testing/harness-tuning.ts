import type { ServerTuning } from '../nest/subscriptions/server-tuning.js';

/** For a server on the harness's virtual clock. A test in the harness does not cover the values that these replace. */
export const harnessTuning: ServerTuning = {
  driverMargins: {
    // The virtual clock is never late, and a test expects a redelivery after exactly one ack wait.
    redeliveryMarginMs: 0,
    // `settle()` does not wait for timers, and the broker sends a batch in one write.
    maxHoldMs: 0,
  },
  // Acks take no time, and the clock would not advance to the redelivery of an expired event.
  ackOnStartReserveMs: 0,
  // The harness closes at once, also with events that a test has left unacked.
  drainAckGraceMs: 0,
  // The broker runs in this process.
  cronReplyTimeoutMs: 50,
  stanCronRules: {
    storeRemedy: adviseHarness("server: { store: new MemoryEventStore() }, broker: 'jetstream'"),
    overlapRemedy: adviseHarness("broker: 'jetstream'"),
    // The harness runs STAN by default, also for a JetStream app whose tests are only about its transactional handlers.
    allowsOverlapBesideTransactions: true,
  },
  // The clock could jump past the ack wait of a delayed ack.
  delaysAcks: false,
  // `settle()` would not wait for a ping.
  ping: undefined,
  // Named limiters follow the real clock.
  getLimiter: () => ({ consume: () => Promise.resolve() }),
  // A jump of the clock would look like a blocked process.
  watchSocketReads: () => undefined,
  // The broker's clock stands still, which makes its events seem older than they are.
  findOldEvents: () => Promise.resolve(undefined),
};

function adviseHarness(remedy: string): string {
  return ` (pass the test harness ${remedy}, or schedules: false)`;
}
