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
 * Stores a service's schedules, when each began and how far it has run, which a job's subject cannot show if it has no
 * event. Each message has the full list. The jobs also run without it, so a failure is only logged.
 */
export class StoredSchedules {
  private readonly subject: string;
  private readonly task: PeriodicTask;
  private readonly declared: DeclaredSchedule[] = [];
  private schedules = new Map<string, StoredSchedule>();
  /** By subject, the time up to which its schedule has been published: as stored, and as this instance has to store it. */
  private positions = new Map<string, number>();
  private readonly ownPositions = new Map<string, number>();
  private isDirty = false;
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

  /**
   * Records that a schedule has been published up to a time. To keep a frequent job from storing a message per run, only
   * its first position is stored, unless the event `mayExpire` before the next one is due.
   */
  markAsRun(subject: string, timeMs: number, mayExpire: boolean): void {
    const knownMs = this.ownPositions.get(subject) ?? this.positions.get(subject);
    if (knownMs !== undefined && (!mayExpire || timeMs <= knownMs)) return;
    this.ownPositions.set(subject, timeMs);
    this.isDirty = true;
    this.task.start();
    void this.task.runNow();
  }

  /** `undefined` while the list cannot be read, and once `markAsRun()` has had an effect. Never rejects. */
  async get(subject: string): Promise<(StoredSchedule & { readonly positionMs: number | undefined }) | undefined> {
    await this.firstAttempt;
    const schedule = this.ownPositions.has(subject) ? undefined : this.schedules.get(subject);
    return schedule === undefined ? undefined : { ...schedule, positionMs: this.positions.get(subject) };
  }

  private async store(): Promise<void> {
    do await this.storeOnce();
    while (this.isDirty && this.task.isStarted);
    this.task.stop();
  }

  private async storeOnce(): Promise<void> {
    const { driver, emptyAfterMs, onRead } = this.setup;
    const { subject, since, declared } = this;
    const problem = subjectProblem(subject);
    if (problem !== undefined) throw new Error(problem);
    await driver.reserveChannel?.(subject, 'schedules');
    const last = await driver.readLast(subject, emptyAfterMs);
    const stored = last === undefined ? [] : parseSchedules(last.data);
    // Other subjects stay: they may belong to another release or process of the service.
    const schedules = new Map(stored.map((schedule) => [schedule.subject, schedule]));
    const positions = new Map(last === undefined ? [] : parsePositions(last.data));
    this.isDirty = false;
    for (const own of declared) {
      const old = schedules.get(own.subject);
      const isSame = old?.expression === own.expression && old.timeZone === own.timeZone && old.isOff === own.isOff;
      // Later on, a difference means that a newer deploy has replaced this instance's schedule.
      if (!isSame && this.isDeclared) continue;
      const ownMs = this.ownPositions.get(own.subject);
      const hasRun = ownMs !== undefined;
      if (isSame) schedules.set(own.subject, { ...old, ...own, hasRun: hasRun || old.hasRun });
      else schedules.set(own.subject, { ...own, since, isChanged: old !== undefined, hasRun });
      if (!isSame) positions.delete(own.subject);
      if (hasRun) positions.set(own.subject, Math.max(ownMs, positions.get(own.subject) ?? ownMs));
    }
    if (this.schedules.size === 0) onRead();
    this.schedules = schedules;
    this.positions = positions;
    const data = encodeSchedules(schedules, positions);
    const headerText = encodeHeaders(subject, new Map([['id', randomUUID()]]));
    // The server disconnects a client that exceeds its maximum payload.
    if (data.length > (driver.maxDataBytes(subject, headerText.length) ?? Infinity))
      throw new Error(`${data.length} bytes exceed the server's max_payload`);
    if (this.task.isStarted && last?.data.equals(data) !== true)
      await publishAttempt(this.setup, subject, { data, headerText });
    this.isDeclared = true;
  }

  private warn(reason: string): void {
    if (!this.task.isStarted || !this.warnings.allows()) return;
    this.setup.warn(
      `the schedules are not stored on "${this.subject}" yet, so a missed run is made up only if the job's subject has ` +
        `an earlier one: ${reason}`,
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

function encodeSchedules(
  schedules: ReadonlyMap<string, StoredSchedule>,
  positions: ReadonlyMap<string, number>,
): Buffer {
  const field = positions.size > 0 && { positionsMs: Object.fromEntries(positions) };
  return Buffer.from(JSON.stringify({ version, schedules: [...schedules.values()], ...field }));
}

function parsePositions(data: Buffer): [string, number][] {
  const { positionsMs } = JSON.parse(data.toString('utf8')) as { readonly positionsMs?: object | null };
  return Object.entries(positionsMs ?? {}).filter((entry): entry is [string, number] => Number.isFinite(entry[1]));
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
