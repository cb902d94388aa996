// @module-tag slow
import { describe, expect, it } from 'vitest';
import { CronSchedule } from '../../../../lib/core/cron/cron-schedule.js';

const hourMs = 3_600_000;
const parse = (expression: unknown, timeZone?: unknown) => CronSchedule.parse({ expression, timeZone }, 'Jobs.run');

function listDueTimes(schedule: CronSchedule, fromMs: number, untilMs: number): number[] {
  const times: number[] = [];
  for (let ms = schedule.next(fromMs); ms <= untilMs; ms = schedule.next(ms)) times.push(ms);
  return times;
}

describe('CronSchedule', () => {
  it('uses UTC by default, and reads a sixth field as seconds', async () => {
    const nowMs = Date.parse('2027-01-05T02:00:00.001Z');
    expect((await parse('0 2 * * *')).next(nowMs)).toBe(Date.parse('2027-01-06T02:00:00Z'));
    expect((await parse('*/10 * * * * *')).next(nowMs)).toBe(Date.parse('2027-01-05T02:00:10Z'));
  });

  it.each([
    ['61 * * * *', 'five fields'],
    ['* * * *', 'five fields'],
    ['0 0 0 1 1 * 2030', 'five fields'],
    ['2099-01-01T00:00:00', 'five fields'],
    ['', 'five fields'],
    [undefined, 'five fields'],
    ['0 0 30 2 *', 'due at some time'],
  ])('rejects the expression %j', async (expression, expected) => {
    await expect(parse(expression)).rejects.toMatchObject({
      code: 'STAN_INVALID_OPTION',
      option: 'expression',
      owner: 'Jobs.run',
      expected: expect.stringContaining(expected),
    });
  });

  it.each(['Europe/Berlim', '', 2, null])('rejects the time zone %j', async (timeZone) => {
    await expect(parse('0 2 * * *', timeZone)).rejects.toMatchObject({ option: 'timeZone' });
  });

  it.each([
    ['* * * * * *', '2027-06-01T12:34:56.000Z'],
    ['* * 2 * * *', '2027-06-01T02:59:59.000Z'],
    ['0 0 1 1 *', '2027-01-01T00:00:00.000Z'],
    ['0 0 29 2 *', undefined],
  ])('finds the latest due time of "%s" in two years', async (expression, expected) => {
    const latestMs = (await parse(expression)).latest(Date.parse('2025-06-01'), Date.parse('2027-06-01T12:34:56.7Z'));
    expect(latestMs).toBe(expected && Date.parse(expected));
  });
});

describe('CronSchedule and the expressions of other schedulers', () => {
  /** Friday. */
  const fromMs = Date.parse('2027-01-01T00:00:00Z');

  it.each([
    ['@nestjs/schedule', '0 */30 9-17 * * *', '01-01T09:00'],
    ['@nestjs/schedule', '0 0 * * 7', '01-03T00:00'],
    ['crontab', '30 4 13 * MON', '01-04T04:30'],
    ['crontab', '0 0 */2 * +MON', '01-11T00:00'],
    ['Kubernetes', '@weekly', '01-03T00:00'],
    ['Kubernetes', '0 ? * * *', '01-01T01:00'],
    ['Quartz', '0 5/20 * * * ?', '01-01T00:05'],
    ['Quartz', '0 0 12 3/10 * ?', '01-03T12:00'],
    ['Quartz', '0 15 10 L * ?', '01-31T10:15'],
    ['Quartz', '0 15 10 ? * FRI#3', '01-15T10:15'],
    ['AWS, without the year', '0 18 ? * MON-FRI', '01-01T18:00'],
  ])('keeps the meaning that %s gives "%s"', async (_source, expression, first) => {
    const schedule = await parse(expression);
    schedule.assertUnambiguous(schedule, 'Jobs.run');
    expect(schedule.next(fromMs)).toBe(Date.parse(`2027-${first}Z`));
  });

  it.each([
    ['@nestjs/schedule', '@weekdays', 'five fields'],
    ['crontab', '@reboot', 'not supported'],
    ['Kubernetes', 'CRON_TZ=UTC 0 2 * * *', 'illegal characters'],
    ['Quartz', '0 0 22-6 * * ?', '"22-23,0-6"'],
    ['Quartz', '0 0 9 L-1 * ?', '"L" alone'],
    ['Quartz', '0 15 10 * * ? 2027', '7 parts'],
    ['AWS', '0 10 * * ? *', 'format of AWS'],
    ['AWS', '0 18 ? * MON-FRI *', 'format of AWS'],
  ])('rejects what %s writes as "%s", with the reason', async (_source, expression, reason) => {
    await expect(parse(expression)).rejects.toThrow(reason);
  });

  it.each([
    ['0 0 12 ? * 2', 'UTC', 'Sunday in Quartz and AWS'],
    ['0 0 */2 * 1', 'UTC', 'due if either matches'],
    ['0 0 13 * 0-6', 'UTC', 'due if either matches'],
    ['0 9 1/1 * MON', 'UTC', 'due if either matches'],
    ['0 9 * * MON/2', 'UTC', 'counts days here, not weeks'],
    ['0 2 * * *', 'BST', 'is read as Asia/Dhaka'],
  ])('rejects "%s" in %s as ambiguous', async (expression, timeZone, reason) => {
    const schedule = await parse(expression, timeZone);
    expect(() => schedule.assertUnambiguous(schedule, 'Jobs.run')).toThrow(reason);
  });

  it.each(['UTC', 'GMT', 'CET', 'EET', 'WET', ' Europe/Berlin\n'])('accepts the time zone %s', async (timeZone) => {
    const schedule = await parse('0 2 * * *', timeZone);
    expect(() => schedule.assertUnambiguous(schedule, 'Jobs.run')).not.toThrow();
  });
});

describe('CronSchedule and daylight saving time', () => {
  it.each([
    ['fires a skipped time when the gap ends', '30 2 * * *', '2027-03-28', ['01:00']],
    ['fires several skipped times once', '0,30 2 * * *', '2027-03-28', ['01:00']],
    ['fires a repeated time once', '30 2 * * *', '2027-10-31', ['00:30']],
    ['fires each of several repeated times once', '0,30 2 * * *', '2027-10-31', ['00:00', '00:30']],
    ['skips a missing hour of a range with a step', '0 2-22/4 * * *', '2027-03-28', []],
    ['repeats a repeated hour of a range with a step', '0 2-22/4 * * *', '2027-10-31', ['00:00', '01:00']],
    ['keeps the pace of a step in spring', '*/30 * * * *', '2027-03-28', ['00:00', '00:30', '01:00', '01:30']],
    ['keeps the pace of a step in autumn', '*/30 * * * *', '2027-10-31', ['00:00', '00:30', '01:00', '01:30']],
  ])('%s', async (_title, expression, date, utcTimes) => {
    const midnightMs = Date.parse(date);
    const times = listDueTimes(await parse(expression, 'Europe/Berlin'), midnightMs - 1, midnightMs + 2 * hourMs - 1);
    expect(times.map((ms) => new Date(ms).toISOString().slice(11, 16))).toEqual(utcTimes);
  });

  const expressions = [
    '0 0 * * *',
    '0 2 * * *',
    '30 2 * * *',
    '30 1 * * *',
    '0,30 2 * * *',
    '15 0-3 * * *',
    '0 * * * *',
    '*/15 * * * *',
    '*/20 2 * * *',
  ];

  // Otherwise a restart near a clock change would run a job twice, or instances would disagree about its id.
  it.each([
    ['Europe/Berlin', '2027-03-28T01:00Z'],
    ['Europe/Berlin', '2027-10-31T01:00Z'],
    ['America/New_York', '2027-03-14T07:00Z'],
    ['America/New_York', '2027-11-07T06:00Z'],
    ['America/Havana', '2027-03-14T05:00Z'],
    ['America/Havana', '2027-11-07T05:00Z'],
    ['Australia/Lord_Howe', '2027-04-03T15:00Z'],
    ['Australia/Lord_Howe', '2027-10-02T15:30Z'],
  ])('in %s around %s, finds the same due times wherever the search begins', async (timeZone, change) => {
    const changeMs = Date.parse(change);
    const offset = new Intl.DateTimeFormat('en', { timeZone, timeZoneName: 'longOffset' });
    const offsetAt = (ms: number) => offset.formatToParts(ms).at(-1)?.value;
    expect(offsetAt(changeMs - 1)).not.toBe(offsetAt(changeMs));
    for (const expression of expressions) {
      const schedule = await parse(expression, timeZone);
      const firstMs = changeMs - 4 * hourMs;
      const times = [...listDueTimes(schedule, firstMs, changeMs + 3 * hourMs)];
      times.push(schedule.next(times.at(-1) ?? firstMs));
      for (let ms = changeMs - 2 * hourMs; ms <= changeMs + 2 * hourMs; ms += 7.5 * 60_000) {
        const where = `"${expression}" at ${new Date(ms).toISOString()}`;
        expect(schedule.next(ms), where).toBe(times.find((dueMs) => dueMs > ms));
        expect(schedule.latest(firstMs, ms), where).toBe(times.findLast((dueMs) => dueMs <= ms));
      }
    }
  });
});
