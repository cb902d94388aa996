// @module-tag slow
// @module-tag starts-first
/**
 * A few instances of a service go through a day of bursts, hot keys, slow runs, outages, deploys, scaling, pauses, silent
 * connections, restarts of the broker and retention limits.
 *
 * - `handled`: every stored event is handled, or dead-lettered for a reason.
 * - `loss`: an event that a limit has dropped before that is reported as lost, and no other is, unless its ack was
 *   lost. `retention.ts` says when the count is only a lower bound.
 * - `order`: with `version` or `singleActive`, an event starts only when the earlier ones of its key are done. A lane alone
 *   promises that for the events that no concurrent instance has received; a successor counts as the same instance. An event
 *   is exempt if it was lost in transit or in a kill, deferred across a pause or a restart, or timed out with a warning.
 * - `limit`: no instance exceeds `concurrency`, its pool, a lane or the limits of `perKey`.
 * - `delay`: nothing starts before its delay or its step of `backoffMs` is over, or during a throttle or a pause. With
 *   `version`, a run starts when it gets its slot. A pause, a shutdown or a kill ends a delay that is spent in the instance,
 *   and after a kill the only instance may run the events that are due within one ack wait.
 * - `exclusive`: a run within its `timeoutMs` is not started elsewhere, unless its instance was out of contact for so long
 *   that a whole ack wait may have passed since its last in-progress ack.
 * - `once`: no event succeeds twice in one instance, or with an event store. Nor does it in two instances, unless the
 *   instance that ran it was killed or lost contact between its delivery and its ack, its run outlasted the ack wait without
 *   `timeoutMs`, or its manual ack came after a shutdown.
 * - `idle`: no instance has a free slot for more than two ack waits while an event that it may start is waiting
 *   anywhere. It may not start an event that waits for a retry, its lane, a limit, or room in its `maxInFlight`. On
 *   JetStream with `timeoutMs`, the time counts from the event's last handover, since the server may choose a busy instance.
 * - `prompt`: four ack waits after the last slow run, backlog or fault, a handler with spare capacity starts each new event
 *   within a quarter of an ack wait. It applies to the days with steady traffic. On JetStream, a lane keeps this rule
 *   only if its waiting events get in-progress acks, as with `timeoutMs`.
 * - `health`: an instance is `up` two ack waits after its own last failure and its delay, or its own loss of contact.
 * - `spacing`: the runs of a rate limit are evenly spaced, apart from an instance's first after a pause or a loss of contact.
 * - `log`: the log blames an event for a crash only if it has failed, outlasted its ack wait, or was with an instance that
 *   was killed or lost contact.
 *
 * STAN cannot restart an ack wait, has no naks, and chooses the instance itself, so it has these exceptions:
 *
 * - `once`: a run's time counts from its delivery, and a handover takes 1.1 s off the ack wait. An event that was
 *   unacked during a pause may have less of it left.
 * - `exclusive`: any loss of contact of either instance excuses it, since a new session gives up the events of the old one.
 * - `log`: an event may be blamed after four deliveries to other instances or during a pause.
 * - `delay`: only the instance in which an event has failed knows its delay.
 * - `idle`: an instance only has to start some event every two ack waits, or with a rate limit, some instance has to. A
 *   lane waits for the whole delay of a deferred event, even if another instance has handled it sooner.
 *
 * An exemption covers only the events that a fault has touched, and must be a limit that the manual states. The test prints
 * the share of events that each rule has checked, and with the default seeds fails if a share drops.
 *
 * `TEST_SEEDS=1-1000` selects the seeds. With a single one, as in `TEST_SEEDS=17`, a failure prints the day's timeline.
 */
import { expect, it } from 'vitest';

import { Coverage } from './ordinary-day/coverage.js';
import { simulateDay } from './ordinary-day/day.js';
import { ackWaitMs } from './ordinary-day/plan.js';
import type { Rule } from './ordinary-day/records.js';
import { getSeeds } from '../../support/scope.js';

const seeds = getSeeds(10);

/** The minimum share of checked events with `TEST_SEEDS=1-50`, in percent. Other seeds give other shares. */
const minShares = {
  JetStream: {
    order: 95,
    once: 94,
    loss: 80,
    limit: 95,
    delay: 66,
    exclusive: 98,
    idle: 77,
    health: 42,
    spacing: 97,
    log: 68,
  },
  STAN: {
    order: 91,
    once: 84,
    loss: 88,
    limit: 98,
    delay: 67,
    exclusive: 98,
    idle: 75,
    health: 35,
    spacing: 98,
    log: 51,
  },
};

/** Rare days that are known to break one rule. Their other rules are still checked. */
const exoticDays: Record<string, Rule> = {
  // After a reconnect, an event is redelivered in the 200 ms between its handler's return and its manual ack.
  'STAN 342': 'once',
  'STAN 717': 'once',
  // An instance acks redelivered events and is killed. They expire seconds later, and are reported as lost.
  'STAN 693': 'loss',
  // Two events are dropped before the group's first delivery, and a connection goes silent before the first check.
  'STAN 873': 'loss',
  // Four instances with one slot each get each other's redeliveries twice in a row, and one is idle for 2.8 ack waits.
  'STAN 4769': 'idle',
};

function listViolations(broker: string, seed: number, violations: Partial<Record<Rule, string>>): string[] {
  return Object.entries(violations)
    .filter(([rule]) => rule !== exoticDays[`${broker} ${seed}`])
    .map(([rule, text]) => `seed ${seed}, ${rule} ${text}`);
}

it.each(['JetStream', 'STAN'] as const)(
  'several instances keep the rules of an ordinary day on %s',
  { timeout: 300_000 + seeds.length * 2_000 },
  async (broker) => {
    const failures: string[] = [];
    const total = new Coverage();
    for (const seed of seeds) {
      const { plan, violations, coverage, timeline } = await simulateDay(seed, broker === 'JetStream');
      total.add(coverage);
      const found = listViolations(broker, seed, violations);
      if (found.length > 0)
        failures.push(...found, `  ${JSON.stringify(plan)}`, ...(seeds.length === 1 ? timeline : []));
    }
    process.stdout.write(`Checked events on ${broker}: ${total.toString()}\n`);
    expect(failures.length, `\n${failures.join('\n')}\n`).toBe(0);
    if (seeds[0] !== 1 || seeds.length !== 50) return;
    for (const [rule, percent] of Object.entries(minShares[broker]))
      expect.soft(total.getPercent(rule as Rule), `checked share of "${rule}"`).toBeGreaterThanOrEqual(percent);
  },
);

it.each([
  ['JetStream', 195, 'a deferred event begins a throttle'],
  ['JetStream', 439, 'a parked event is deferred while another instance has queued it'],
  ['JetStream', 453, 'a released event returns to its lane'],
  ['JetStream', 827, 'a nak is buffered for longer than the ack wait'],
  ['JetStream', 1622, 'the events behind a failing one fill the window'],
  ['JetStream', 2360, 'a manual ack follows a pause'],
  ['STAN', 3168, 'two instances stop at the same moment'],
  ['STAN', 4769, 'instances with one slot each wait for redeliveries that go to the others'],
])('the rules hold on %s with seed %i, when %s', async (broker, seed) => {
  const { violations } = await simulateDay(seed, broker === 'JetStream');
  expect(listViolations(broker, seed, violations)).toEqual([]);
});

/** Random days are small, so they seldom reach these situations. */
const days = {
  'the only instance is restarted and paused while events wait in a lane': {
    instances: 1,
    runMs: 250,
    hasLane: true,
    episodes: [
      { type: 'burst', atMs: 0, count: 12, keys: 1, gapMs: 0 },
      { type: 'deploy', atMs: 400, stopsFirst: true },
      { type: 'pause', atMs: 1_500, forMs: 1_000 },
    ],
  },
  'the head of a lane fails during a shutdown, after the events behind it have expired': {
    instances: 1,
    runMs: ackWaitMs * 0.4,
    hasLane: true,
    episodes: [
      { type: 'burst', atMs: 0, count: 5, keys: 1, gapMs: 0 },
      { type: 'outage', atMs: ackWaitMs * 0.7, forMs: ackWaitMs * 0.2, runMs: ackWaitMs * 0.4 },
      { type: 'deploy', atMs: ackWaitMs * 0.9, stopsFirst: true },
    ],
  },
  'the backlog of a lane outlasts the ack wait after a restart': {
    instances: 1,
    runMs: 1_000,
    maxInFlight: 8,
    hasLane: true,
    episodes: [
      { type: 'burst', atMs: 0, count: 24, keys: 1, gapMs: 0 },
      { type: 'deploy', atMs: 1_500, stopsFirst: true },
    ],
  },
  'a lane is behind, and its handler acks after it has returned': {
    instances: 1,
    runMs: 5,
    hasLane: true,
    ackAfterMs: 300,
    episodes: [
      { type: 'slow', atMs: 0, forMs: 300, runMs: ackWaitMs * 0.8 },
      { type: 'burst', atMs: 1, count: 24, keys: 1, gapMs: 400 },
    ],
  },
  'the head of a lane is deferred for several ack waits': {
    instances: 1,
    runMs: 5,
    hasLane: true,
    episodes: [
      { type: 'tooManyRequests', atMs: 0, forMs: ackWaitMs * 8, throttle: false },
      { type: 'burst', atMs: ackWaitMs * 7, count: 3, keys: 1, gapMs: 0 },
    ],
  },
  'an event is deferred with maxInFlight: 1': {
    instances: 1,
    runMs: 5,
    maxInFlight: 1,
    episodes: [
      { type: 'tooManyRequests', atMs: 0, forMs: ackWaitMs * 4, throttle: false },
      { type: 'burst', atMs: ackWaitMs * 3.5, count: 3, keys: 1, gapMs: 0 },
    ],
  },
  'a handler returns early at its timeout': {
    instances: 1,
    runMs: 5,
    timeoutMs: ackWaitMs / 2,
    returnsOnAbort: true,
    episodes: [
      { type: 'slow', atMs: 0, forMs: ackWaitMs / 4, runMs: ackWaitMs },
      { type: 'burst', atMs: 1, count: 2, keys: 50, gapMs: 0 },
    ],
  },
  'a pause directly follows a loss': {
    instances: 1,
    runMs: 5,
    retention: { maxMessages: 10 },
    episodes: [
      { type: 'burst', atMs: 100, count: 100, keys: 1, gapMs: 0 },
      { type: 'pause', atMs: 500, forMs: ackWaitMs },
    ],
  },
  'a large backlog follows an outage': {
    instances: 2,
    runMs: 1_700,
    maxInFlight: 4,
    episodes: [
      { type: 'outage', atMs: 0, forMs: ackWaitMs * 1.5, runMs: 1 },
      { type: 'burst', atMs: 1, count: 200, keys: 50, gapMs: 0 },
    ],
  },
  'an instance is added while long jobs wait': {
    instances: 1,
    runMs: ackWaitMs,
    maxInFlight: 16,
    concurrency: 2,
    timeoutMs: ackWaitMs * 2,
    episodes: [
      { type: 'burst', atMs: 0, count: 12, keys: 50, gapMs: 0 },
      { type: 'scale', atMs: 100, instances: 2 },
    ],
  },
  'a long job waits behind shorter ones': {
    instances: 1,
    runMs: ackWaitMs * 0.8,
    concurrency: 1,
    timeoutMs: ackWaitMs * 2,
    episodes: [
      { type: 'burst', atMs: 1, count: 4, keys: 50, gapMs: 0 },
      { type: 'scale', atMs: 100, instances: 2 },
      { type: 'slow', atMs: ackWaitMs * 2, forMs: ackWaitMs * 8, runMs: ackWaitMs * 1.9 },
    ],
  },
  'the connection of a long job goes silent': {
    instances: 1,
    runMs: ackWaitMs * 1.9,
    timeoutMs: ackWaitMs * 2,
    episodes: [
      { type: 'burst', atMs: 0, count: 2, keys: 50, gapMs: 0 },
      { type: 'scale', atMs: 100, instances: 2 },
      { type: 'silence', atMs: ackWaitMs * 0.6 },
    ],
  },
  'the events of a busy lane expire and go to another instance': {
    instances: 1,
    runMs: 5,
    hasLane: true,
    concurrency: 32,
    episodes: [
      { type: 'slow', atMs: 0, forMs: ackWaitMs * 1.2, runMs: ackWaitMs / 3 },
      { type: 'burst', atMs: 1, count: 60, keys: 1, gapMs: 0 },
      { type: 'scale', atMs: 100, instances: 2 },
      { type: 'scale', atMs: ackWaitMs * 1.6, instances: 1 },
      { type: 'burst', atMs: ackWaitMs * 1.7, count: 1, keys: 1, gapMs: 0 },
    ],
  },
};

for (const [situation, day] of Object.entries(days))
  it.each(['JetStream', 'STAN'])(`the rules hold on %s when ${situation}`, async (broker) => {
    const { violations } = await simulateDay(1, broker === 'JetStream', { latencyMs: 1, hasLane: false, ...day });
    expect(violations).toEqual({});
  });

const steadyTraffic = { type: 'steady', atMs: 1, forMs: ackWaitMs * 8, keys: 1, gapMs: 400 };
const slowJob = (ackWaits: number) => ({ type: 'slow', atMs: 0, forMs: 300, runMs: ackWaitMs * ackWaits });

const disturbances = {
  'a job of nearly an ack wait': [slowJob(0.95)],
  'a job that outlasts the ack wait': [slowJob(1.05)],
  'a job of several ack waits': [slowJob(2.5)],
  'a slow job and a silent connection': [slowJob(1.05), { type: 'silence', atMs: ackWaitMs, forMs: 1_000 }],
};

async function expectToCatchUp(broker: string, day: object): Promise<void> {
  const plan = { latencyMs: 1, hasLane: false, instances: 1, runMs: 5, ...day };
  const { violations, coverage } = await simulateDay(1, broker === 'JetStream', plan);
  const total = new Coverage();
  total.add(coverage);
  expect(violations).toEqual({});
  expect(total.getPercent('prompt')).toBeGreaterThan(10);
}

for (const [disturbance, episodes] of Object.entries(disturbances))
  it.each([
    ['STAN', 'a lane', { hasLane: true }],
    ['STAN', 'one slot and manual acks', { concurrency: 1, ackAfterMs: 0 }],
    ['STAN', 'one slot and onDelivery', { concurrency: 1, ackMode: 'onDelivery' }],
    ['JetStream', 'a lane and timeoutMs', { hasLane: true, timeoutMs: ackWaitMs * 3 }],
  ])(`on %s, a handler with %s catches up after ${disturbance}`, (broker, _title, options) =>
    expectToCatchUp(broker, { ...options, episodes: [...episodes, steadyTraffic] }),
  );

it('on STAN, the lanes of two instances catch up after a slow job in each', () =>
  expectToCatchUp('STAN', {
    instances: 2,
    hasLane: true,
    ackMode: 'onDelivery',
    episodes: [slowJob(1.05), { ...steadyTraffic, gapMs: 130 }],
  }));

// The rule `idle` accepts handovers that reach only busy instances. The server may also choose an instance that stopped
// in the last 30 s, if it has not noticed that an earlier connection is dead. Each such delivery costs one ack wait.
it('on JetStream, an instance that is added while long jobs wait runs some of them', async () => {
  const day = days['an instance is added while long jobs wait'];
  const { timeline } = await simulateDay(1, true, { latencyMs: 1, hasLane: false, ...day });
  expect(timeline.filter((line) => line.includes('pod-2 starts')).length).toBeGreaterThanOrEqual(4);
});

// The rule `order` exempts the events of a killed instance, since the server may still send them to its open pull request.
it('on JetStream with maxInFlight: 1, the successor of a killed instance starts with the unacked event', async () => {
  const episodes = [
    { type: 'burst', atMs: 0, count: 3, keys: 1, gapMs: 0 },
    { type: 'kill', atMs: 500 },
  ];
  const plan = { latencyMs: 1, hasLane: false, instances: 1, runMs: 1_000, maxInFlight: 1, episodes };
  const { timeline } = await simulateDay(1, true, plan);
  expect(timeline.flatMap((line) => /pod-2 starts (\d)/.exec(line)?.[1] ?? [])).toEqual(['1', '2', '3']);
});

it('on JetStream, instances that fetch in batches and delay their acks share a backlog evenly', async () => {
  const episodes = [{ type: 'burst', atMs: 0, count: 600, keys: 50, gapMs: 0 }];
  const plan = { latencyMs: 1, hasLane: false, instances: 3, runMs: 50, connections: 2, episodes };
  const { timeline, violations } = await simulateDay(1, true, plan);
  const shares = [1, 2, 3].map((pod) => timeline.filter((line) => line.includes(`pod-${pod} starts`)).length);
  expect(violations).toEqual({});
  expect(Math.min(...shares)).toBeGreaterThanOrEqual(185);
});
