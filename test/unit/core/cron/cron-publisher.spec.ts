import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { encodeManualRun } from '../../../../lib/core/cron/cron-event.js';
import { CronPublisher } from '../../../../lib/core/cron/cron-publisher.js';
import { CronSchedule } from '../../../../lib/core/cron/cron-schedule.js';
import { StoredSchedules } from '../../../../lib/core/cron/stored-schedules.js';
import type { LastEvent, PublishAttemptDone } from '../../../../lib/core/driver/driver.js';
import { PublishRefusedError } from '../../../../lib/core/errors/publish.js';
import type { StanEventStore } from '../../../../lib/core/store/event-store.js';
import { describeProblem, ProblemRegistry } from '../../../../lib/core/reports/problems.js';
import { MemoryEventStore } from '../../../../lib/testing/memory-event-store.js';
import { FakeClock, settled } from '../../../support/fake-clock.js';

const minuteMs = 60_000;
const never = new Promise<never>(() => undefined);

/** A subject that deduplicates nothing, and the instances that publish to it. The clock starts at 00:00:01. */
class Service {
  readonly clock = new FakeClock();
  readonly events: (Omit<LastEvent, 'data'> & { readonly dueAt: string })[] = [];
  /** The messages on the subject of the stored schedules. */
  readonly lists: Buffer[] = [];
  isListForbidden = false;
  isConnected = true;
  isPaused = false;
  beforeReadReply: () => Promise<unknown> = () => Promise.resolve();
  losesAcks = false;
  /** How many of the next publishes find that the server is storing the same id. */
  conflictCount = 0;

  /** The minutes and seconds of the stored due times. */
  get published(): string[] {
    return this.events.map(({ dueAt }) => dueAt.slice(14, 19));
  }

  emitManually(): void {
    this.events.push({ dueAt: ' '.repeat(14) + 'other', headerText: '', timestampNs: this.clock.epochMs() * 1e6 });
  }

  /** Like `StanAdmin.schedules.run()`. */
  runNow(): void {
    const dueAt = new Date(this.clock.epochMs()).toISOString();
    const { headerText } = encodeManualRun(
      'jobs',
      { expression: '* * * * *', timeZone: 'UTC' },
      dueAt,
      this.events.at(-1),
    );
    this.events.push({ dueAt, headerText, timestampNs: this.clock.epochMs() * 1e6 });
  }

  async start({
    expression = '* * * * *',
    store = undefined as StanEventStore | undefined,
    skewMs = 0,
    isOff = false,
    storesList = true,
    maxAgeMs = Infinity,
    readDurable = undefined as (() => Promise<object>) | undefined,
  } = {}) {
    const { clock } = this;
    const instance = { skewMs, problems: new ProblemRegistry(clock), warnings: [] as string[] };
    const stored = new StoredSchedules({
      service: 'billing',
      emptyAfterMs: 0,
      clock,
      realTime: clock,
      driver: {
        isReady: () => true,
        maxDataBytes: () => 1_000,
        readLast: async () => {
          if (this.isListForbidden) throw new Error('permission denied');
          return this.lists.map((data) => ({ data, headerText: '', timestampNs: 0 })).at(-1);
        },
        publish: (_subject, data, done) => {
          this.lists.push(data as Buffer);
          queueMicrotask(() => done(undefined, ''));
        },
      },
      onRead: () => publisher.checkForMissed(),
      warn: (text) => instance.warnings.push(text),
    });
    stored.declare({ subject: 'jobs', expression, timeZone: 'UTC', noOverlap: false, isOff });
    const publisher = new CronPublisher({
      stored: storesList ? stored : undefined,
      readDurable,
      subject: 'jobs',
      service: 'billing',
      schedule: await CronSchedule.parse({ expression, timeZone: undefined }, 'Jobs.run'),
      driver: {
        isReady: () => this.isConnected,
        readLast: async () => {
          const last = this.events.at(-1);
          await this.beforeReadReply();
          return last;
        },
        publish: (_subject: string, data: unknown, done: PublishAttemptDone, headerText: string) => {
          if (this.conflictCount-- > 0) {
            const cause = new PublishRefusedError('jobs', 'duplicate message id is in process', { mayBeStored: true });
            queueMicrotask(() => done({ outcome: 'unknown', cause }, ''));
            return;
          }
          this.events.push({ ...JSON.parse(String(data)), headerText, timestampNs: clock.epochMs() * 1e6 });
          if (!this.losesAcks) queueMicrotask(() => done(undefined, ''));
        },
      },
      emptyAfterMs: 0,
      store,
      clock: {
        epochMs: () => clock.epochMs() + instance.skewMs,
        startTimer: (ms, callback) => clock.startTimer(ms, callback),
      },
      realTime: clock,
      isPaused: () => this.isPaused,
      problems: instance.problems,
      log: () => undefined,
      warn: (text) => instance.warnings.push(text),
    });
    publisher.setMaxAge(maxAgeMs);
    if (storesList) stored.start();
    if (!isOff) publisher.start();
    await settled();
    return Object.assign(instance, { stop: () => [publisher, stored].forEach((part) => part.stop()) });
  }
}

describe('CronPublisher', () => {
  it('starts a new schedule with its next time, and leaves no timer when it stops', async () => {
    const service = new Service();
    const instance = await service.start();
    expect(service.published).toEqual([]);
    await service.clock.advance(2 * minuteMs);
    expect(service.published).toEqual(['01:00', '02:00']);
    expect(service.clock.keepsProcessAlive).toBe(false);
    instance.stop();
    expect(service.clock.pendingCount()).toBe(0);
  });

  it.each([
    [1, 0],
    [2, 1],
  ])('after %i conflicts with the copy of another instance, logs %i warnings', async (conflictCount, warningCount) => {
    const service = Object.assign(new Service(), { conflictCount });
    const instance = await service.start();
    await service.clock.advance(1.5 * minuteMs);
    expect([service.published, instance.warnings.length]).toEqual([['01:00'], warningCount]);
  });

  it('with a store, publishes each due time once from three instances', async () => {
    const service = new Service();
    const store = new MemoryEventStore();
    for (const skewMs of [0, 0, 20_000]) await service.start({ store, skewMs });
    // All instances wait for the lock before any of them has published.
    service.beforeReadReply = () => new Promise<void>((resolve) => void service.clock.after(10, resolve));
    await service.clock.advance(2.5 * minuteMs);
    expect(service.published).toEqual(['01:00', '02:00']);
  });

  it.each([3, 30])('with a store, %i instances read the subject once per due time', async (instanceCount) => {
    const service = new Service();
    const store = new MemoryEventStore();
    for (let count = 0; count < instanceCount; count += 1) await service.start({ store });
    await service.clock.advance(10_000);
    let readCount = 0;
    service.beforeReadReply = async () => (readCount += 1);
    await service.clock.advance(2 * minuteMs);
    expect([service.published, readCount]).toEqual([['01:00', '02:00'], 2]);
  });

  it('has no lasting problem if it gets no transaction, but another instance has published', async () => {
    const service = new Service();
    const busyStore = Object.assign(new MemoryEventStore(), { transaction: () => never });
    const { problems } = await service.start({ store: busyStore });
    await service.start({ store: new MemoryEventStore() });
    await service.clock.advance(minuteMs + 15_000);
    expect([service.published, problems.list()]).toEqual([['01:00'], []]);
  });

  it.each([
    ['catches up on the latest missed time after a restart', '* * * * *', ['01:00', '05:00']],
    ['does not catch up if the schedule has changed', '*/2 * * * *', ['01:00']],
  ])('%s', async (_title, expression, expected) => {
    const service = new Service();
    const first = await service.start();
    await service.clock.advance(minuteMs);
    first.stop();
    await service.clock.advance(4 * minuteMs);
    await service.start({ expression });
    await service.start({ expression });
    expect(service.published).toEqual(expected);
  });

  it('catches up on the first due time if the service was down then', async () => {
    const service = new Service();
    (await service.start()).stop();
    await service.clock.advance(1.5 * minuteMs);
    await service.start();
    expect(service.published).toEqual(['01:00']);
  });

  it('catches up on the first due time of a changed schedule, but on none before the change', async () => {
    const service = new Service();
    service.emitManually();
    (await service.start()).stop();
    await service.clock.advance(3 * minuteMs);
    (await service.start({ expression: '*/2 * * * *' })).stop();
    expect(service.published).toEqual(['other']);
    await service.clock.advance(2 * minuteMs);
    await service.start({ expression: '*/2 * * * *' });
    expect(service.published).toEqual(['other', '04:00']);
  });

  it('does not repeat a run whose event retention has removed', async () => {
    const service = new Service();
    const first = await service.start();
    await service.clock.advance(1.5 * minuteMs);
    first.stop();
    service.events.length = 0;
    await service.start();
    expect(service.published).toEqual([]);
  });

  describe('if events expire before the next one is due', () => {
    /** Runs a job twice, and stops it until `downMs` later, when its events have expired. */
    async function runAndExpire(downMs: number) {
      const service = new Service();
      const start = () => service.start({ maxAgeMs: 10_000 });
      const first = await start();
      await service.clock.advance(2 * minuteMs);
      first.stop();
      await service.clock.advance(downMs);
      service.events.length = 0;
      return { service, start };
    }

    it.each([
      ['makes up the latest missed time once', 2.5 * minuteMs, ['04:00']],
      ['does not repeat the last run', 0.5 * minuteMs, []],
    ])('%s', async (_title, downMs, expected) => {
      const { service, start } = await runAndExpire(downMs);
      (await start()).stop();
      expect(service.events.splice(0).map(({ dueAt }) => dueAt.slice(14, 19))).toEqual(expected);
      await start();
      expect(service.published).toEqual([]);
    });

    it('repeats no run if the stored list has no positions, but makes up the next missed time', async () => {
      const { service, start } = await runAndExpire(1.5 * minuteMs);
      const { version, schedules } = JSON.parse(String(service.lists.at(-1)));
      service.lists.push(Buffer.from(JSON.stringify({ version, schedules })));
      (await start()).stop();
      expect(service.published).toEqual([]);
      await service.clock.advance(minuteMs);
      await start();
      expect(service.published).toEqual(['04:00']);
    });

    it('makes up the latest missed time from the position that 3.0.0 has stored, and keeps its other jobs', async () => {
      const file = new URL('../../../released/stored-schedules/1-by-3.0.0.json', import.meta.url);
      const { data } = JSON.parse(readFileSync(file, 'utf8'))['billing:cron-schedules'];
      const service = new Service();
      service.lists.push(Buffer.from(data));
      await service.start({ expression: '* * * * * *', maxAgeMs: 500 });
      expect(service.published).toEqual(['00:01']);
      expect(JSON.parse(String(service.lists.at(-1)))).toEqual({
        ...JSON.parse(data),
        positionsMs: { jobs: service.clock.epochMs() },
      });
    });
  });

  it('stores no position per run for a frequent job whose events are kept', async () => {
    const service = new Service();
    await service.start();
    await service.clock.advance(10 * minuteMs);
    expect(service.lists).toHaveLength(2);
  });

  it('catches up on a time that a release without stored schedules has missed', async () => {
    const service = new Service();
    const old = await service.start({ storesList: false });
    await service.clock.advance(minuteMs);
    old.stop();
    await service.clock.advance(2 * minuteMs);
    await service.start();
    expect(service.published).toEqual(['01:00', '03:00']);
  });

  it('starts with its next time after it was switched off', async () => {
    const service = new Service();
    const first = await service.start();
    await service.clock.advance(minuteMs);
    first.stop();
    (await service.start({ isOff: true })).stop();
    await service.clock.advance(2 * minuteMs);
    await service.start();
    expect(service.published).toEqual(['01:00']);
  });

  it('keeps the stored schedule of a newer deploy when its own first run is recorded', async () => {
    const service = new Service();
    await service.start();
    await service.start({ expression: '0 0 1 1 *' });
    await service.clock.advance(minuteMs);
    expect(service.published).toEqual(['01:00']);
    expect(JSON.parse(String(service.lists.at(-1))).schedules).toMatchObject([
      { expression: '0 0 1 1 *', hasRun: false },
    ]);
  });

  it('warns once while the stored schedules cannot be read, and catches up afterwards', async () => {
    const service = new Service();
    (await service.start()).stop();
    await service.clock.advance(minuteMs);
    service.isListForbidden = true;
    const { warnings, problems } = await service.start();
    await service.clock.advance(25_000);
    expect([service.published, problems.list().map(describeProblem)]).toEqual([[], []]);
    service.isListForbidden = false;
    await service.clock.advance(12_000);
    expect(service.published).toEqual(['01:00']);
    expect(warnings).toEqual([expect.stringMatching(/"billing:cron-schedules".*permission denied/)]);
  });

  it.each([
    ['{"version":2}', 'newer release'],
    ['{"id":1}', 'not a list of schedules'],
  ])('runs, but does not overwrite %s on the subject of the stored schedules', async (content, reason) => {
    const service = new Service();
    service.lists.push(Buffer.from(content));
    const { warnings } = await service.start();
    await service.clock.advance(minuteMs);
    expect([service.published, service.lists.length]).toEqual([['01:00'], 1]);
    expect(warnings).toEqual([expect.stringContaining(reason)]);
  });

  it.each([
    ['its first time', 0, ['03:01', '03:01', '03:00']],
    ['a later time', minuteMs, ['01:00', '04:01', '04:01', '04:00']],
  ])('still catches up on %s after manual runs, and only once', async (_title, upMs, expected) => {
    const service = new Service();
    const first = await service.start();
    await service.clock.advance(upMs);
    first.stop();
    await service.clock.advance(3 * minuteMs);
    service.runNow();
    service.runNow();
    (await service.start()).stop();
    expect(service.published).toEqual(expected);
    service.runNow();
    await service.start();
    expect(service.published).toHaveLength(expected.length + 1);
  });

  it('with noOverlap, skips a time at which a run had not ended, and a restart does not make it up', async () => {
    const service = new Service();
    let endedAtMs: number | undefined = 0;
    const readDurable = async () =>
      endedAtMs === undefined
        ? { total: 1 }
        : { total: 0, sinceAckMs: service.clock.epochMs() - endedAtMs, acksTimedForMs: 10 * minuteMs };
    const { warnings } = await service.start({ readDurable });
    await service.clock.advance(minuteMs);
    endedAtMs = undefined;
    await service.clock.advance(minuteMs);
    endedAtMs = service.clock.epochMs();
    await service.start({ readDurable });
    await service.clock.advance(minuteMs);
    expect(service.published).toEqual(['01:00', '03:00']);
    expect(warnings).toEqual([expect.stringMatching(/skipped the run of "jobs" at .*T00:02:00/)]);
  });

  it('with noOverlap, makes up a missed time if the server began to time acks only after it', async () => {
    const service = new Service();
    const readDurable = async () => ({ total: 0, sinceAckMs: 1_000, acksTimedForMs: 1_000 });
    const { warnings } = await service.start({ readDurable });
    service.isConnected = false;
    await service.clock.advance(minuteMs);
    service.isConnected = true;
    await service.clock.advance(1_000);
    expect([service.published, warnings]).toEqual([['01:00'], []]);
  });

  it('releases a connection without reading if the attempt expired while it waited', async () => {
    const service = new Service();
    const store = new MemoryEventStore();
    const waiting: (() => void)[] = [];
    store.transaction = (work) => new Promise<void>((resolve) => waiting.push(resolve)).then(() => work({} as never));
    store.recordInbox = async () => true;
    await service.start({ store });
    await service.clock.advance(minuteMs + 10_000);
    let readCount = 0;
    service.beforeReadReply = async () => (readCount += 1);
    waiting[0]!();
    await settled();
    expect(readCount).toBe(0);
  });

  it('resumes from the time at which another publisher stored the last event', async () => {
    const service = new Service();
    service.emitManually();
    await service.clock.advance(2 * minuteMs);
    await service.start();
    expect(service.published).toEqual(['other', '02:00']);
  });

  it.each([
    ['a pause', { isPaused: true }],
    ['a lost connection', { isConnected: false }],
  ])('publishes only the latest due time after %s', async (_title, fault) => {
    const service = new Service();
    await service.start();
    Object.assign(service, fault);
    await service.clock.advance(3 * minuteMs);
    expect(service.published).toEqual([]);
    Object.assign(service, { isPaused: false, isConnected: true });
    await service.clock.advance(1_000);
    expect(service.published).toEqual(['03:00']);
  });

  it('reports a silent server with one warning, and recovers', async () => {
    const service = new Service();
    const { problems, warnings } = await service.start();
    service.beforeReadReply = () => never;
    await service.clock.advance(2.5 * minuteMs);
    expect(problems.list().map(describeProblem)).toEqual([
      expect.stringMatching(/"jobs" cannot be published.*did not respond/),
    ]);
    service.beforeReadReply = () => Promise.resolve();
    await service.clock.advance(12_000);
    expect(service.published).toEqual(['02:00']);
    expect(problems.list().map(describeProblem)).toEqual([]);
    expect(warnings).toHaveLength(1);
  });

  it('does not publish on the basis of a reply that is older than the time limit', async () => {
    const service = new Service();
    await service.start();
    const replies: (() => void)[] = [];
    service.beforeReadReply = () => new Promise<void>((resolve) => replies.push(resolve));
    await service.clock.advance(minuteMs);
    service.beforeReadReply = () => Promise.resolve();
    await service.clock.advance(20_000);
    for (const reply of replies) reply();
    await settled();
    expect(service.published).toEqual(['01:00']);
  });

  it('does not publish again if the ack was lost and the transaction was rolled back', async () => {
    const service = new Service();
    const store = new MemoryEventStore();
    const instances = [await service.start({ store }), await service.start({ store })];
    service.beforeReadReply = () => new Promise<void>((resolve) => void service.clock.after(10, resolve));
    service.losesAcks = true;
    await service.clock.advance(1.5 * minuteMs);
    expect(service.published).toEqual(['01:00']);
    expect(instances.flatMap(({ problems }) => problems.list().map(describeProblem))).toEqual([]);
  });

  it('opens at most two transactions for a locked due time, and still publishes the next one', async () => {
    const service = new Service();
    const store = new MemoryEventStore();
    let lockedCount = 0;
    store.transaction = (work) => work({} as never);
    store.recordInbox = async (_tx, _consumer, id) => (id.includes(':01:00') ? ((lockedCount += 1), never) : true);
    const { problems } = await service.start({ store });
    await service.clock.advance(1.9 * minuteMs);
    expect(lockedCount).toBe(2);
    expect(problems.list().map(describeProblem)).toEqual([
      expect.stringContaining('a hung instance has a transaction open'),
    ]);
    await service.clock.advance(0.5 * minuteMs);
    expect(service.published).toEqual(['02:00']);
    expect(problems.list().map(describeProblem)).toEqual([]);
  });

  it('reports a last event from the future until an event is emitted manually', async () => {
    const service = new Service();
    const instance = await service.start();
    instance.skewMs = 30 * minuteMs;
    await service.clock.advance(1_000);
    instance.skewMs = 0;
    await service.clock.advance(2 * minuteMs);
    expect(service.published).toEqual(['30:00']);
    expect(instance.problems.list().map(describeProblem)).toEqual([
      expect.stringContaining('2030-01-01T00:30:00.000Z, which is in the future'),
    ]);
    service.emitManually();
    await service.clock.advance(minuteMs);
    expect(service.published).toEqual(['30:00', 'other', '03:00']);
    expect(instance.problems.list().map(describeProblem)).toEqual([]);
  });
});
