// @module-tag slow
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { CronSchedule } from '../../../../lib/core/cron/cron-schedule.js';

const dayMs = 86_400_000;
const parse = (expression: string, timeZone: string) => CronSchedule.parse({ expression, timeZone }, 'Jobs.run');

/** Their clocks change at or around midnight, by half an hour, by two hours, or twice in a spring. */
const zones = [
  'America/Nuuk',
  'America/Scoresbysund',
  'America/Havana',
  'America/Santiago',
  'America/New_York',
  'Atlantic/Azores',
  'Africa/Cairo',
  'Asia/Beirut',
  'Europe/Berlin',
  'Australia/Lord_Howe',
  'Antarctica/Troll',
  'Pacific/Chatham',
];

/** The instants at which a fixed or a stepped time of day fires. */
function findInstants(local: Temporal.PlainDateTime, timeZone: string, isFixed: boolean): number[] {
  const earlier = local.toZonedDateTime(timeZone, { disambiguation: 'earlier' });
  const later = local.toZonedDateTime(timeZone, { disambiguation: 'later' });
  if (!earlier.toPlainDateTime().equals(local))
    return isFixed ? [earlier.getTimeZoneTransition('next')!.epochMilliseconds] : [];
  return isFixed ? [earlier.epochMilliseconds] : [earlier.epochMilliseconds, later.epochMilliseconds];
}

describe('the due times of a CronSchedule', () => {
  it('include the end of a gap that lasts until midnight', async () => {
    const schedule = await parse('30 23 * * SAT', 'America/Nuuk');
    expect(schedule.next(Date.parse('2030-03-30T12:00Z'))).toBe(Date.parse('2030-03-31T01:00Z'));
  });

  it('are those that Temporal finds around a clock change, wherever the search begins', async () => {
    const subset = (values: number[]) => fc.subarray(values, { minLength: 1, maxLength: 3 });
    const cases = fc.record({
      timeZone: fc.constantFrom(...zones),
      fromMs: fc.integer({ min: Date.UTC(2025, 0), max: Date.UTC(2036, 0) }),
      hours: subset([0, 1, 2, 3, 9, 22, 23]),
      // Without a list, the minutes have a step.
      minutes: fc.option(subset([0, 15, 30, 59]), { freq: 4 }),
      weekdays: fc.option(subset([1, 4, 5, 6, 7]), { freq: 2 }),
      probeMs: fc.integer({ min: -dayMs, max: dayMs }),
    });
    const property = fc.property(cases, async ({ timeZone, fromMs, hours, minutes, weekdays, probeMs }) => {
      const from = Temporal.Instant.fromEpochMilliseconds(fromMs).toZonedDateTimeISO(timeZone);
      const change = from.getTimeZoneTransition('next') ?? from;
      const [startMs, endMs] = [change.epochMilliseconds - 2 * dayMs, change.epochMilliseconds + 2 * dayMs];
      const instants = [-3, -2, -1, 0, 1, 2, 3]
        .map((days) => change.toPlainDate().add({ days }))
        .filter(({ dayOfWeek }) => weekdays?.includes(dayOfWeek) ?? true)
        .flatMap((date) =>
          hours.flatMap((hour) => (minutes ?? [0, 20, 40]).map((minute) => date.toPlainDateTime({ hour, minute }))),
        )
        .flatMap((local) => findInstants(local, timeZone, minutes !== null));
      const expected = [...new Set(instants)].filter((ms) => ms > startMs && ms <= endMs).sort((a, b) => a - b);

      const schedule = await parse(
        `${minutes?.join() ?? '*/20'} ${hours.join()} * * ${weekdays?.join() ?? '*'}`,
        timeZone,
      );
      const found: number[] = [];
      for (let ms = schedule.next(startMs); ms <= endMs; ms = schedule.next(ms)) found.push(ms);
      expect(found).toEqual(expected);
      const atMs = change.epochMilliseconds + probeMs;
      expect(schedule.latest(startMs, atMs)).toBe(expected.findLast((ms) => ms <= atMs));
      expect(Math.min(schedule.next(atMs), endMs)).toBe(expected.find((ms) => ms > atMs) ?? endMs);
    });
    await fc.assert(property, { seed: 2030, numRuns: 400 });
  });
});
