import type { Cron } from 'croner';

import { errorText } from '../errors/describe.js';
import { InvalidOptionError } from '../errors/options.js';

/** The due times of a cron expression in a time zone. All times are milliseconds since 1970. */
export class CronSchedule {
  private constructor(
    readonly expression: string,
    readonly timeZone: string,
    private readonly cron: Cron,
  ) {}

  /**
   * Loads the parser on first use, so that apps without schedules never do.
   * @param owner - the handler, for error messages
   * @throws InvalidOptionError (STAN_INVALID_OPTION)
   */
  static async parse({ expression, timeZone = 'UTC' }: CronDeclaration, owner: string): Promise<CronSchedule> {
    if (!isTimeZone(timeZone))
      throw new InvalidOptionError('timeZone', 'an IANA time zone, such as "Europe/Berlin"', timeZone, { owner });
    const expected = 'a cron expression of five fields, or six with seconds, such as "0 2 * * *"';
    // croner takes a string with a colon for a single date.
    if (typeof expression !== 'string' || expression.includes(':'))
      throw new InvalidOptionError('expression', expected, expression, { owner });
    const { Cron } = await import('croner');
    const fields = expression.trim().replaceAll(/\s+/g, ' ');
    let schedule: CronSchedule;
    let firstMs: number;
    try {
      // By croner's default rule, "0,30 2 * * *" would fire twice in a repeated hour, and not at all in a skipped one.
      const cron = new Cron(fields, { timezone: timeZone, mode: '5-or-6-parts', fixedTimeRule: 'no-wildcard' });
      schedule = new CronSchedule(fields, timeZone, cron);
      firstMs = schedule.next(Date.now());
    } catch (cause) {
      throw new InvalidOptionError('expression', `${expected} (${errorText(cause, 200)})`, expression, {
        owner,
        cause,
      });
    }
    if (firstMs !== Infinity) return schedule;
    throw new InvalidOptionError('expression', 'an expression that is due at some time', expression, { owner });
  }

  /** The first due time after `afterMs`; Infinity if there is none. */
  next(afterMs: number): number {
    return this.cron.nextRun(new Date(afterMs))?.getTime() ?? Infinity;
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

/** The arguments of `@StanCron`, not yet validated. */
export interface CronDeclaration {
  readonly expression: unknown;
  readonly timeZone: unknown;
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
