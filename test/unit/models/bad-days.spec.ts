// @module-tag slow
// @module-tag starts-first
/**
 * A service with `inbox`, `version`, `StanBatch`, the outbox and a cron job goes through a day on which commits fail or
 * lose their reply, publishes and dead letters are interrupted, and instances are killed or stopped.
 *
 * - `ack`: when the broker receives an ack, the event has a committed effect, a stored dead letter, or is parked. In the
 *   end every event has an effect or a dead letter. A guarded effect is applied once, and versions in order.
 * - `outbox`: a committed event is published, in order per key. A rolled-back or cancelled event never is.
 * - `publish`: a confirmed publish is stored, in order per subject. JetStream stores any event once, however often it is
 *   resent, and STAN at most once per attempt, and twice only after a fault. A rejected publish may be missing, so it does
 *   not count as checked.
 * - `due`: each due time of the job is published, and no delayed event is early. A job makes up only its latest due time,
 *   so a due time is exempt if faults leave the service no 3.5 s before the next one.
 *
 * `TEST_SEEDS=1-1000` selects the seeds. With a single one, as in `TEST_SEEDS=17`, a failure prints the day's timeline.
 */
import { expect, it } from 'vitest';

import { getSeeds } from '../../support/scope.js';
import { simulateBadDay } from './bad-day/day.js';
import { createCounts, ruleNames } from './bad-day/rules.js';

const defaultDays = 20;
const seeds = getSeeds(defaultDays);
const days = seeds.length;

/** The share of its events that a rule must check, and their number per day. Any change of timing gives other days. */
const floors = {
  ack: { share: 0.99, perDay: 50 },
  outbox: { share: 1, perDay: 30 },
  publish: { share: 0.72, perDay: 45 },
  due: { share: 0.6, perDay: 1.8 },
};

it.each(['JetStream', 'STAN'])(
  'a service loses no data on a bad day on %s',
  { timeout: 300_000 + days * 5_000 },
  async (broker) => {
    // Nest loads packages during the first start in a process, so the timing of that day depends on the machine.
    await simulateBadDay(0, broker === 'JetStream');
    const failures: string[] = [];
    const totals = createCounts();
    for (const seed of seeds) {
      const { violations, counts, timeline } = await simulateBadDay(seed, broker === 'JetStream');
      const found = Object.entries(violations).map(([rule, text]) => `seed ${seed}, ${rule} ${text}`);
      if (found.length > 0) failures.push(...found, ...(days === 1 ? timeline : []));
      for (const rule of ruleNames) {
        totals[rule].all += counts[rule].all;
        totals[rule].checked += counts[rule].checked;
      }
    }
    for (const rule of ruleNames) {
      const { all, checked } = totals[rule];
      const line = `${broker}, ${rule}: checked ${checked} of ${all} events (${Math.floor((100 * checked) / all)} %)`;
      process.stdout.write(`${line}\n`);
      const minCount = Math.max(all * floors[rule].share, days * floors[rule].perDay);
      if (days >= defaultDays && checked < minCount) failures.push(`${line}, expected at least ${Math.ceil(minCount)}`);
    }
    expect(failures.length, `\n${failures.join('\n')}\n`).toBe(0);
  },
);
