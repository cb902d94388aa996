/**
 * One to three instances of a service go through a day of bursts, hot keys, slow runs, outages, deploys and scaling.
 *
 * - `handled`: every event is handled or dead-lettered.
 * - `once`: no event succeeds twice, unless its instance was killed or its run outlasted the ack wait.
 * - `idle`: no instance has a free slot for more than two ack waits while an event that it may start is waiting
 *   anywhere. It may not start an event that waits for a retry, its lane, a limit, or room in its `maxInFlight`.
 * - `health`: health is `up` two ack waits after the last failure and its delay.
 * - `spacing`: the runs of a rate limit are evenly spaced.
 * - `log`: without a kill, a failure or a run that outlasted the ack wait, the log blames no event for a crash.
 *
 * STAN cannot restart an ack wait, has no naks, and chooses the instance itself, so it has these exceptions:
 *
 * - `once`: a run's time counts from its delivery, and a handover takes 1.1 s off the ack wait.
 * - `idle`: an instance only has to start some event every two ack waits, or with a rate limit, some instance has to. A
 *   lane waits for the whole delay of a deferred event, even if another instance has handled it sooner.
 *
 * `DAY_SEEDS=1-5000` selects the seeds. With a single one, as in `DAY_SEEDS=17`, a failure prints the day's timeline.
 */
import { expect, it } from 'vitest';

import { simulateDay } from './ordinary-day/day.js';

const [first = 1, last = first] = (process.env['DAY_SEEDS'] ?? '1-50').split('-').map(Number);

it.each(['JetStream', 'STAN'])(
  'several instances keep the rules of an ordinary day on %s',
  { timeout: 30_000 + (last - first) * 2_000 },
  async (broker) => {
    const failures: string[] = [];
    for (let seed = first; seed <= last; seed += 1) {
      const { plan, violations, timeline } = await simulateDay(seed, broker === 'JetStream');
      const found = Object.entries(violations).map(([rule, text]) => `seed ${seed}, ${rule} ${text}`);
      if (found.length > 0) failures.push(...found, `  ${JSON.stringify(plan)}`, ...(first === last ? timeline : []));
    }
    expect(failures.length, `\n${failures.join('\n')}\n`).toBe(0);
  },
);
