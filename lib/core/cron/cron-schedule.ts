import type { Cron } from 'croner';

import { errorText } from '../errors/describe.js';
import { InvalidOptionError } from '../errors/options.js';
import type { CronDeclaration } from '../options/cron.js';
import { listGaps } from './time-zone-gaps.js';

/** The due times of a cron expression in a time zone. All times are milliseconds since 1970. */
export class CronSchedule {
  private constructor(
    readonly expression: string,
    readonly timeZone: string,
    private readonly cron: Cron,
    /** The same expression in local time without a zone, unless it fires whenever the clock shows a matching time. */
    private readonly fixedTimes: Cron | undefined,
  ) {}

  /**
   * Loads the parser on first use, so that apps without schedules never do.
   * @param owner - the handler, for error messages
   * @throws InvalidOptionError (STAN_INVALID_OPTION)
   */
  static async parse(text: ScheduleText, owner: string): Promise<CronSchedule> {
    const { expression, timeZone = 'UTC' } = text;
    const invalid = (field: Field, expected: string, details?: ErrorOptions): InvalidOptionError =>
      toInvalidError(text, owner, field, expected, details);
    if (!isTimeZone(timeZone)) throw invalid('timeZone', 'an IANA time zone, such as "Europe/Berlin"');
    const expected = 'a cron expression of five fields, or six with seconds, such as "0 2 * * *"';
    // croner takes a string with a colon for a single date.
    if (typeof expression !== 'string' || expression.includes(':')) throw invalid('expression', expected);
    const { Cron } = await import('croner');
    const fields = expression.trim().replaceAll(/\s+/g, ' ');
    const [, , hour, , month, weekday] = fields.split(' ');
    // An AWS expression also has six fields, but begins with the minute, and always has "?" as its day or weekday.
    // Ours begins with the second, so that "?" lands in our hour or month.
    if (weekday !== undefined && (hour === '?' || month === '?')) {
      const reason = 'this "?" shows the format of AWS, which ends with the year: remove the last field';
      throw invalid('expression', `${expected} (${reason})`);
    }
    let schedule: CronSchedule;
    let firstMs: number;
    try {
      // By croner's default rule, "0,30 2 * * *" would fire twice in a repeated hour, and not at all in a skipped one.
      const cron = new Cron(fields, { timezone: timeZone, mode: '5-or-6-parts', fixedTimeRule: 'no-wildcard' });
      const isFixedTime = /^[\d ,-]+$/.test(fields.split(' ').slice(0, -3).join(' '));
      const fixedTimes = isFixedTime ? new Cron(fields, { utcOffset: 0, mode: '5-or-6-parts' }) : undefined;
      schedule = new CronSchedule(fields, timeZone, cron, fixedTimes);
      firstMs = schedule.next(Date.now());
    } catch (cause) {
      throw invalid('expression', `${expected} (${errorText(cause, 200)})`, { cause });
    }
    if (firstMs !== Infinity) return schedule;
    throw invalid('expression', 'an expression that is due at some time');
  }

  /**
   * Rejects text that is valid, but means something else to other schedulers or to its author. It is not part of
   * `parse()`, since the commands also read the schedules of services that run an earlier release.
   * @throws InvalidOptionError (STAN_INVALID_OPTION)
   */
  assertUnambiguous(text: ScheduleText, owner: string): void {
    const { expression, timeZone } = this;
    const [day = '', , weekday = ''] = expression.split(' ').slice(-3);
    if (/^(?!utc|gmt|[cew]et)[a-z]{3}$/i.test(timeZone)) {
      const resolved = new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone;
      const expected = `an IANA name, such as "Europe/London" (this abbreviation is read as ${resolved})`;
      throw toInvalidError(text, owner, 'timeZone', expected);
    }
    if (day === '?' && /(^|,)\d/.test(weekday)) {
      const expected = 'weekdays by name, such as MON (1 is Monday here, but Sunday in Quartz and AWS)';
      throw toInvalidError(text, owner, 'expression', expected);
    }
    // crontab requires both to match if one begins with "*", and `@nestjs/schedule` if one has all values.
    const isEither = ![day, weekday].some((field) => /^([*?]?$|\+)/.test(field));
    if (isEither && (/^(\*|1-31$)/.test(day) || /^(\*|(0-[67]|1-7|sun-sat)$)/i.test(weekday))) {
      const expected =
        '"+" before the weekday, or "*" as the day or the weekday (this is due if either matches, while other ' +
        'schedulers require both)';
      throw toInvalidError(text, owner, 'expression', expected);
    }
  }

  /** The first due time after `afterMs`; Infinity if there is none. */
  next(afterMs: number): number {
    const nextMs = this.cron.nextRun(new Date(afterMs))?.getTime() ?? Infinity;
    if (this.fixedTimes === undefined || nextMs === Infinity) return nextMs;
    // croner fires a skipped time when its gap ends, but not if that is on the next day, as in Greenland.
    for (const { atMs, localFromMs, localUntilMs } of listGaps(this.timeZone, afterMs, nextMs))
      if ((this.fixedTimes.nextRun(new Date(localFromMs - 1))?.getTime() ?? Infinity) < localUntilMs) return atMs;
    return nextMs;
  }

  /** The last due time after `afterMs` and up to `untilMs`. It bisects, since a year has 31 million seconds. */
  latest(afterMs: number, untilMs: number): number | undefined {
    let latestMs = this.next(afterMs);
    if (latestMs > untilMs) return undefined;
    for (let endMs = untilMs; this.next(latestMs) <= untilMs;) {
      const middleMs = Math.floor((latestMs + endMs) / 2);
      const dueMs = this.next(middleMs);
      if (dueMs <= untilMs) latestMs = dueMs;
      else endMs = middleMs;
    }
    return latestMs;
  }
}

/** Not yet validated. */
type ScheduleText = Pick<CronDeclaration, 'expression' | 'timeZone' | 'overriddenBy'>;

type Field = 'expression' | 'timeZone';

function toInvalidError(
  text: ScheduleText,
  owner: string,
  field: Field,
  expected: string,
  details?: ErrorOptions,
): InvalidOptionError {
  const override = text.overriddenBy?.[field];
  const location = { ...details, owner: override === undefined ? owner : 'ServerStan' };
  return new InvalidOptionError(override ?? field, expected, text[field], location);
}

function isTimeZone(value: unknown): value is string {
  if (typeof value !== 'string') return false;
  try {
    new Intl.DateTimeFormat('en', { timeZone: value });
    return true;
  } catch {
    return false;
  }
}
