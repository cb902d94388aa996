import { randomUUID } from 'node:crypto';

import type { Driver } from '../driver/driver.js';
import { errorText } from '../errors/describe.js';
import { getSchedulesSubject } from '../options/service.js';
import { subjectProblem } from '../options/subscription.js';
import { encodeHeaders } from '../payload/headers.js';
import { isDoneWithin } from '../util/clock.js';
import { PeriodicTask } from '../util/periodic-task.js';
import { WarningFilter } from '../util/warning-filter.js';
import { publishAttempt } from './cron-channel.js';
import type { CronChannelSetup } from './cron-channel.js';

/**
 * Stores a service's schedules and when each began, which the subject of a job that has never run cannot show. Each
 * message has the full list. The jobs also run without it, so a failure is only logged.
 */
export class StoredSchedules {
  private readonly subject: string;
  private readonly task: PeriodicTask;
  private readonly declared: DeclaredSchedule[] = [];
  private schedules = new Map<string, StoredSchedule>();
  /** The subjects whose schedule has published a due time. */
  private readonly haveRun = new Set<string>();
  private readonly stopped = new AbortController();
  private since = '';
  private isDeclared = false;
  private firstAttempt: Promise<unknown> | undefined;
  private readonly warnings = new WarningFilter();

  constructor(private readonly setup: StoredSchedulesSetup) {
    this.subject = getSchedulesSubject(setup.service);
    const onError = (error: unknown): void => this.warn(errorText(error, 500));
    this.task = new PeriodicTask({
      clock: setup.realTime,
      intervalMs: retryMs,
      run: () => this.store(),
      onError,
      signal: this.stopped.signal,
    });
  }

  /** Call it before `start()`. */
  declare(schedule: DeclaredSchedule): void {
    this.declared.push(schedule);
  }

  start(): void {
    this.since = new Date(this.setup.clock.epochMs()).toISOString();
    this.task.start();
    this.firstAttempt = isDoneWithin(firstAttemptMs, this.task.runNow(), this.setup.realTime).then((isDone) => {
      if (!isDone) this.warn(`the server did not respond within ${firstAttemptMs} ms`);
    });
  }

  stop(): void {
    this.stopped.abort();
  }

  /** Without this record, a job whose last event has expired would look as if it had missed its first run. */
  markAsRun(subject: string): void {
    if (this.haveRun.has(subject) || this.schedules.get(subject)?.hasRun === true) return;
    this.haveRun.add(subject);
    this.task.start();
    void this.task.runNow();
  }

  /** `undefined` while the list cannot be read, and after `markAsRun()`. Never rejects. */
  async get(subject: string): Promise<StoredSchedule | undefined> {
    await this.firstAttempt;
    return this.haveRun.has(subject) ? undefined : this.schedules.get(subject);
  }

  private async store(): Promise<void> {
    const { driver, emptyAfterMs, onRead } = this.setup;
    const { subject, since, declared } = this;
    const problem = subjectProblem(subject);
    if (problem !== undefined) throw new Error(problem);
    await driver.reserveChannel?.(subject, 'schedules');
    const last = await driver.readLast(subject, emptyAfterMs);
    const stored = last === undefined ? [] : parseSchedules(last.data);
    // Other subjects stay: they may belong to another release or process of the service.
    const schedules = new Map(stored.map((schedule) => [schedule.subject, schedule]));
    for (const own of declared) {
      const old = schedules.get(own.subject);
      const isSame = old?.expression === own.expression && old.timeZone === own.timeZone && old.isOff === own.isOff;
      const hasRun = this.haveRun.has(own.subject);
      if (isSame) schedules.set(own.subject, { ...old, ...own, hasRun: hasRun || old.hasRun });
      // Later on, a difference means that a newer deploy has replaced this instance's schedule.
      else if (!this.isDeclared) schedules.set(own.subject, { ...own, since, isChanged: old !== undefined, hasRun });
    }
    const runCount = this.haveRun.size;
    if (this.schedules.size === 0) onRead();
    this.schedules = schedules;
    const data = Buffer.from(JSON.stringify({ version, schedules: [...schedules.values()] }));
    const headerText = encodeHeaders(subject, new Map([['id', randomUUID()]]));
    // The server disconnects a client that exceeds its maximum payload.
    if (data.length > (driver.maxDataBytes(subject, headerText.length) ?? Infinity))
      throw new Error(`${data.length} bytes exceed the server's max_payload`);
    if (this.task.isStarted && last?.data.equals(data) !== true)
      await publishAttempt(this.setup, subject, { data, headerText });
    this.isDeclared = true;
    if (this.haveRun.size === runCount) this.task.stop();
  }

  private warn(reason: string): void {
    if (!this.task.isStarted || !this.warnings.allows()) return;
    this.setup.warn(
      `the schedules are not stored on "${this.subject}" yet, so a job's first run is lost if the service is down at ` +
        `that time: ${reason}`,
    );
  }
}

interface StoredSchedulesSetup extends Pick<CronChannelSetup, 'service' | 'emptyAfterMs' | 'clock' | 'realTime'> {
  readonly driver: CronChannelSetup['driver'] & Pick<Driver, 'reserveChannel' | 'maxDataBytes'>;
  readonly onRead: () => void;
  readonly warn: (text: string) => void;
}

interface DeclaredSchedule {
  readonly subject: string;
  readonly expression: string;
  readonly timeZone: string;
  readonly noOverlap: boolean;
  /** Switched off by the option `schedules`. */
  readonly isOff: boolean;
}

export interface StoredSchedule extends DeclaredSchedule {
  /** When the service first started with it, in ISO 8601. A release that stored no list may have run it earlier. */
  readonly since: string;
  /** Whether it has replaced another schedule, or was switched on again. */
  readonly isChanged: boolean;
  /** Whether it has published a due time since then. */
  readonly hasRun: boolean;
}

/** Throws for any other content, which must not be overwritten. */
export function parseSchedules(data: Buffer): StoredSchedule[] {
  const { version: found, schedules } = { ...(JSON.parse(data.toString('utf8')) as Record<string, unknown>) };
  if (typeof found === 'number' && found > version)
    throw new Error(
      `the stored schedules were written by a newer release (version ${found}, this one reads ${version})`,
    );
  if (found === version && Array.isArray(schedules) && schedules.every(isStoredSchedule)) return schedules;
  throw new Error('the last event is not a list of schedules; nothing else may use that subject');
}

function isStoredSchedule(value: unknown): value is StoredSchedule {
  const { subject, expression, timeZone, since } = (value ?? {}) as Record<string, unknown>;
  const isText = [subject, expression, timeZone, since].every((field) => typeof field === 'string');
  return isText && !Number.isNaN(Date.parse(since as string));
}

const version = 1;
const retryMs = 30_000;

/** How long the search for a missed due time waits for the list. */
const firstAttemptMs = 5_000;
