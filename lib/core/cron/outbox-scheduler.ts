import { describeValue, errorText } from '../errors/describe.js';
import { InvalidOptionError } from '../errors/options.js';
import { cronField } from '../payload/headers.js';
import type {
  OutboxFiring,
  OutboxSchedule,
  OutboxScheduleInfo,
  OutboxScheduleName,
  OutboxSchedules,
} from '../store/outbox-schedules.js';
import type { NewOutboxEvent, OutboxRound } from '../store/outbox-store.js';
import { systemClock } from '../util/clock.js';
import { WarningFilter } from '../util/warning-filter.js';
import { getPublishingSchedule, toFieldValue } from './cron-event.js';
import { CronSchedule } from './cron-schedule.js';
import { createOccurrence } from './occurrence.js';

/**
 * Computes the due times of the schedules in an outbox.
 *
 * A schedule stores its first unpublished due time. If that has passed, the relay or a transaction that changes the
 * schedule adds the occurrence to the outbox and moves the due time, atomically. Of several missed due times,
 * only the latest is published.
 */
export class OutboxScheduler {
  private readonly parsed = new Map<string, Promise<CronSchedule>>();
  private readonly warnings = new WarningFilter();

  constructor(private readonly setup: OutboxSchedulerSetup) {}

  /**
   * Validates the options `cron` and `timeZone` of an event.
   * @throws InvalidOptionError (STAN_INVALID_OPTION), InvalidHeadersError (STAN_INVALID_HEADERS)
   */
  async prepare(event: Omit<OutboxSchedule, 'dueAtMs'>, text: ScheduleText): Promise<NewSchedule> {
    const { subject, id, payload, ttlMs } = event;
    let cron: CronSchedule;
    try {
      cron = await this.parse(text);
      cron.assertUnambiguous(text, owner);
    } catch (error) {
      if (!(error instanceof InvalidOptionError) || error.option !== 'expression') throw error;
      throw new InvalidOptionError('cron', error.expected, text.expression, { owner, cause: error.cause });
    }
    // Rejects headers that leave no room for the due time.
    createOccurrence(event, Date.now());
    const headerText = `${event.headerText}&${new URLSearchParams([[cronField, toFieldValue(cron)]]).toString()}`;
    return { subject, id, headerText, payload, ttlMs, cron };
  }

  /** Locks the schedules that `added` replace, and returns what the transaction has to store. */
  async planSave<Tx>(store: OutboxSchedules<Tx>, tx: Tx, added: readonly NewSchedule[]): Promise<SavePlan> {
    const latest = [...new Map(added.map((schedule) => [toKey(schedule), schedule])).values()];
    const stored = new Map((await store.lock(tx, latest)).map((schedule) => [toKey(schedule), schedule]));
    // Read under the locks, so that it is after any due time that the relay has published meanwhile.
    const now = this.setup.now();
    const nextTimes = new Map<CronSchedule, number>();
    const schedules = latest.map(({ cron, ...schedule }) => {
      const old = stored.get(toKey(schedule));
      const text = old === undefined ? undefined : getPublishingSchedule(old);
      const isSame = text?.expression === cron.expression && text.timeZone === cron.timeZone;
      if (old !== undefined && isSame && old.dueAtMs > now) return { ...schedule, dueAtMs: old.dueAtMs };
      return { ...schedule, dueAtMs: nextTimes.getOrInsertComputed(cron, () => cron.next(now)) };
    });
    for (const dueAtMs of new Set(schedules.map((schedule) => schedule.dueAtMs))) this.setup.onNextDueTime(dueAtMs);
    return { schedules, occurrences: await this.getDueOccurrences([...stored.values()], now) };
  }

  /** The events that must survive if these schedules are replaced or deleted. */
  async getDueOccurrences(schedules: readonly OutboxSchedule[], now: number): Promise<NewOutboxEvent[]> {
    const events: NewOutboxEvent[] = [];
    for (const schedule of schedules) {
      const { subject, payload, ttlMs, dueAtMs } = schedule;
      if (dueAtMs > now) continue;
      const cron = await this.parseStored(schedule);
      const occurrence = createOccurrence(schedule, cron?.latest(dueAtMs, now) ?? dueAtMs);
      events.push({ ...occurrence, subject, payload, ttlMs, key: undefined, dueAtMs: undefined });
    }
    return events;
  }

  /** Fires up to `limit` due schedules in a round of the relay. */
  async fire(round: OutboxRound, limit: number): Promise<{ readonly count: number; readonly hasMore: boolean }> {
    const now = this.setup.now();
    let isCutShort = false;
    const plan = async (due: readonly OutboxScheduleInfo[]): Promise<OutboxFiring[]> => {
      const endMs = systemClock.nowMs() + maxPlanMs;
      const firings: OutboxFiring[] = [];
      // Evaluating an expression costs more than storing its event, and customers share a few popular ones.
      const known = new Map<string, DueTimes>();
      for (const schedule of due) {
        isCutShort = firings.length > 0 && systemClock.nowMs() > endMs;
        if (isCutShort) break;
        const cron = await this.parseStored(schedule);
        if (cron === undefined) {
          firings.push({ occurrence: undefined, nextMs: now + unreadableRetryMs });
          continue;
        }
        const key = `${schedule.dueAtMs} ${toFieldValue(cron)}`;
        const { latestMs, nextMs } = known.getOrInsertComputed(key, () => getDueTimes(cron, schedule.dueAtMs, now));
        firings.push({ occurrence: createOccurrence(schedule, latestMs), nextMs });
      }
      if (firings.length > 0) this.setup.onNextDueTime(Math.min(...firings.map(({ nextMs }) => nextMs)));
      return firings;
    };
    const count = (await round.fireSchedules?.(now, limit, plan)) ?? 0;
    return { count, hasMore: count >= limit || isCutShort };
  }

  /** Resolves with `undefined` if this process cannot read it, as when only a newer Node knows its time zone. */
  private async parseStored(schedule: OutboxScheduleInfo): Promise<CronSchedule | undefined> {
    try {
      return await this.parse(getPublishingSchedule(schedule) ?? { expression: undefined, timeZone: undefined });
    } catch (error) {
      if (this.warnings.allows(schedule.subject))
        this.setup.warn(
          `the schedule ${describeValue(schedule.id)} of "${schedule.subject}" cannot be read, and waits for an instance that ` +
            `can; save it again or cancel it: ${errorText(error, 500)}`,
        );
      return undefined;
    }
  }

  private async parse(text: ScheduleText): Promise<CronSchedule> {
    const { expression, timeZone = 'UTC' } = text;
    if (typeof expression !== 'string' || typeof timeZone !== 'string') return CronSchedule.parse(text, owner);
    if (expression.length > maxExpressionLength)
      throw new InvalidOptionError('cron', `at most ${maxExpressionLength} characters`, expression, { owner });
    const key = JSON.stringify([expression, timeZone]);
    if (this.parsed.size >= maxParsed) this.parsed.clear();
    try {
      return await this.parsed.getOrInsertComputed(key, () => CronSchedule.parse(text, owner));
    } catch (error) {
      this.parsed.delete(key);
      throw error;
    }
  }
}

interface OutboxSchedulerSetup {
  /** Milliseconds since 1970. */
  readonly now: () => number;
  readonly onNextDueTime: (dueAtMs: number) => void;
  readonly warn: (text: string) => void;
}

/** Not yet validated. */
interface ScheduleText {
  readonly expression: unknown;
  readonly timeZone: unknown;
}

/** A valid schedule that has no due time yet. */
export interface NewSchedule extends Omit<OutboxSchedule, 'dueAtMs'> {
  readonly cron: CronSchedule;
}

interface SavePlan {
  readonly schedules: readonly OutboxSchedule[];
  readonly occurrences: readonly NewOutboxEvent[];
}

interface DueTimes {
  readonly latestMs: number;
  readonly nextMs: number;
}

const owner = 'StanOutbox.add()';
const maxExpressionLength = 512;
const maxParsed = 2_000;
const unreadableRetryMs = 60_000;

/** Planning blocks the event loop, and Postgres ends a round that is idle for 3 s. */
const maxPlanMs = 100;

function getDueTimes(cron: CronSchedule, dueAtMs: number, now: number): DueTimes {
  const nextMs = cron.next(dueAtMs);
  if (nextMs > now) return { latestMs: dueAtMs, nextMs };
  return { latestMs: cron.latest(dueAtMs, now) ?? dueAtMs, nextMs: cron.next(now) };
}

function toKey({ subject, id }: OutboxScheduleName): string {
  return `${subject} ${id}`;
}
