// @module-tag slow
import { Controller, Module } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import type { OutboxStore, StanContext, StanOutboxOptions } from 'nestjs-stan';
import {
  ClientStan,
  InvalidOptionError,
  NonRetriableException,
  StanCron,
  StanEventPattern,
  StanModule,
  StanOutbox,
} from 'nestjs-stan';
import { createStanContext, MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { describe, expect, it, vi } from 'vitest';
import { createDeadLetter, originalHeaderText } from '../../../lib/core/dead-letters/dead-letter.js';
import { findDueTime } from '../../../lib/core/payload/headers.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';

const nine = { id: 'acme', cron: '0 9 * * *', timeZone: 'Europe/Berlin' };

/** Berlin moves its clocks on 28 March, and New York on 14 March. */
function startOnFirstOfMarch(): void {
  vi.useFakeTimers({ toFake: ['Date'], now: new Date('2027-03-01T00:00Z') });
  cleanUpAfterTest(() => void vi.useRealTimers());
}

async function start({ broker = 'jetstream', store = new MemoryEventStore(), outboxRelay = true } = {}) {
  const runs: { id: string | undefined; dueAt: string | undefined; data: unknown; nowMs: number }[] = [];
  @Controller()
  class Reports {
    @StanEventPattern('report.due', { inbox: { id: 'header' } })
    send(@Payload() data: unknown, @Ctx() context: StanContext): void {
      runs.push({ id: context.getEventId(), dueAt: context.getDueAt()?.toISOString(), data, nowMs: Date.now() });
      if (data === 'broken') throw new NonRetriableException('no such tenant');
    }

    @StanEventPattern('plain')
    plain(@Payload() data: unknown, @Ctx() context: StanContext): void {
      this.send(data, context);
    }

    @StanCron('yearly', '0 0 2 1 *')
    yearly(@Ctx() context: StanContext): void {
      this.send('yearly', context);
    }
  }
  @Module({
    imports: [StanModule.forRoot({ service: 'reports', store, outbox: true, outboxRelay })],
    controllers: [Reports],
  })
  class AppModule {}
  const harness = await StanTestHarness.start({
    module: AppModule,
    virtualDate: true,
    ...(broker === 'jetstream' && { broker: 'jetstream' }),
  });
  cleanUpAfterTest(() => harness.close());
  const outbox = harness.get(StanOutbox);
  return {
    harness,
    outbox,
    store,
    runs,
    add: (data: unknown, options: StanOutboxOptions, subject = 'report.due') =>
      store.transaction((tx) => outbox.add(tx, subject, data, options)),
    cancel: (id: string) => store.transaction((tx) => outbox.cancel(tx, 'report.due', id)),
    getNext: async (id = 'acme') => (await outbox.getSchedule('report.due', id))?.nextDueAt.toISOString(),
  };
}

describe('a schedule in the outbox', () => {
  it.for(['stan', 'jetstream'])('runs on time for a month across daylight saving, on %s', async (broker) => {
    startOnFirstOfMarch();
    const { harness, outbox, store, runs } = await start({ broker });
    const tenants = [
      { id: 'berlin', cron: '0 9 * * MON-FRI', timeZone: 'Europe/Berlin' },
      { id: 'gap', cron: '30 2 * * *', timeZone: 'America/New_York' },
      { id: 'nuuk', cron: '30 23 * * SAT', timeZone: 'America/Nuuk' },
    ];
    const events = tenants.map((options) => ({ subject: 'report.due', data: options.id, options }));
    await store.transaction((tx) => outbox.addMany(tx, events));
    await harness.advance('31d');

    const listTimes = (id: string) => runs.filter(({ data }) => data === id).map(({ dueAt }) => dueAt!.slice(8, 16));
    const at = (time: string, ...days: number[]) => days.map((day) => `${String(day).padStart(2, '0')}T${time}`);
    const range = (first: number, last: number) => Array.from({ length: last - first + 1 }, (_, n) => first + n);
    const weekdays = range(1, 26).filter((day) => day % 7 !== 6 && day % 7 !== 0);
    expect(listTimes('berlin')).toEqual([...at('08:00', ...weekdays), ...at('07:00', 29, 30, 31)]);
    expect(listTimes('gap')).toEqual([...at('07:30', ...range(1, 13)), '14T07:00', ...at('06:30', ...range(15, 31))]);
    expect(listTimes('nuuk')).toEqual([...at('01:30', 7, 14, 21), '28T01:00']);
    for (const { id, data, dueAt, nowMs } of runs)
      expect([id, nowMs]).toEqual([`${data}@${dueAt}`, Date.parse(dueAt!)]);
    expect(await outbox.stats()).toEqual({ waiting: 0, refused: 0, later: 0, oldestMs: 0 });
  });

  it('is replaced, read and cancelled by its subject and id, with the commit', async () => {
    startOnFirstOfMarch();
    const { harness, outbox, store, runs, add, cancel, getNext } = await start();
    expect(await add('first', nine)).toEqual({ id: 'acme' });
    const rolledBack = store.transaction(async (tx) => {
      await outbox.add(tx, 'report.due', 'never', { id: 'acme', cron: '0 1 * * *' });
      expect(await outbox.getSchedule('report.due', 'acme', tx)).toMatchObject({ cron: '0 1 * * *', timeZone: 'UTC' });
      throw new RangeError('rolls back');
    });
    await expect(rolledBack).rejects.toThrow(RangeError);
    const nextDueAt = new Date('2027-03-01T08:00Z');
    expect(await outbox.getSchedule('report.due', 'acme')).toEqual({ ...nine, subject: 'report.due', nextDueAt });
    await add('second', nine);
    await harness.advance('1d');
    await add('third', { ...nine, cron: '0 12 * * *' });
    expect(await getNext()).toBe('2027-03-02T11:00:00.000Z');
    await harness.advance('1d');
    expect([await cancel('acme'), await cancel('acme'), await getNext()]).toEqual([true, false, undefined]);
    await harness.advance('3d');
    expect(runs.map(({ data, dueAt }) => `${data} ${dueAt}`)).toEqual([
      'second 2027-03-01T08:00:00.000Z',
      'third 2027-03-02T11:00:00.000Z',
    ]);
  });

  it('publishes an occurrence that was due before an edit or cancel(), and only the latest after a downtime', async () => {
    startOnFirstOfMarch();
    const down = await start({ outboxRelay: false });
    for (const id of ['saved', 'edited', 'cancelled', 'untouched']) await down.add('old', { ...nine, id });
    await down.harness.advance('3d');
    await down.add('new', { ...nine, id: 'saved' });
    await down.add('new', { id: 'edited', cron: '0 20 * * *' });
    expect(await down.cancel('cancelled')).toBe(true);
    await down.harness.close();

    vi.setSystemTime('2027-03-04T00:00Z');
    const { harness, runs } = await start({ store: down.store });
    await harness.advance('1d');
    expect(runs.map(({ id, data }) => `${id} ${data}`).sort()).toEqual([
      'cancelled@2027-03-03T08:00:00.000Z old',
      'edited@2027-03-03T08:00:00.000Z old',
      'edited@2027-03-04T20:00:00.000Z new',
      'saved@2027-03-03T08:00:00.000Z old',
      'saved@2027-03-04T08:00:00.000Z new',
      'untouched@2027-03-03T08:00:00.000Z old',
      'untouched@2027-03-04T08:00:00.000Z old',
    ]);
  });

  it('stops the clock of a harness that has not saved it', async () => {
    startOnFirstOfMarch();
    const first = await start();
    await first.add('daily', nine);
    await first.harness.close();
    const { harness, runs } = await start({ store: first.store });
    await harness.advance('3d');
    expect(runs).toHaveLength(3);
  });

  it('continues after its occurrences have become dead letters', async () => {
    startOnFirstOfMarch();
    const { harness, add, getNext } = await start();
    await add('broken', nine);
    await harness.advance('3d');
    expect(harness.facts('emitted', 'reports:dead')).toHaveLength(3);
    expect(await getNext()).toBe('2027-03-04T08:00:00.000Z');
  });

  it('is kept, and delays no other schedule, if this process cannot read it', async () => {
    startOnFirstOfMarch();
    const { harness, store, runs, add, getNext } = await start();
    const headerText = 'stan-headers/1?id=mars&_cron=0+9+*+*+*+Mars%2FOlympus';
    const schedule = { subject: 'report.due', id: 'mars', headerText, payload: Buffer.from('1'), ttlMs: undefined };
    const { schedules } = store.openOutbox('reports', () => undefined);
    await store.transaction((tx) => schedules!.save(tx, [{ ...schedule, dueAtMs: Date.now() }]));
    await add('daily', { id: 'acme', cron: '2 0 * * *' });
    await harness.advance('3m');
    expect([runs.map(({ data }) => data), await getNext('mars')]).toEqual([['daily'], '2027-03-01T00:00:00.000Z']);
  });

  it('is rejected with an error that names the option', async () => {
    const { harness, add, getNext } = await start();
    const invalid: [string, object][] = [
      ['id', { cron: '0 9 * * *' }],
      ['at', { ...nine, at: new Date() }],
      ['delayMs', { ...nine, delayMs: 0 }],
      ['timeZone', { id: 'acme', timeZone: 'UTC' }],
      ['timezone', { ...nine, timezone: 'UTC' }],
      ...['Europe/Bonn', 'BST', '', null].map((timeZone): [string, object] => ['timeZone', { ...nine, timeZone }]),
      ...['', null, 9, 'daily', '0 25 * * *', '0 0 30 2 *', '0 0 9 ? * 1', `${'0,'.repeat(300)}0 * * * *`].map(
        (cron): [string, object] => ['cron', { ...nine, cron }],
      ),
    ];
    for (const [option, options] of invalid) {
      const error: unknown = await add('x', options).catch((thrown: unknown) => thrown);
      expect(error, JSON.stringify(options)).toBeInstanceOf(InvalidOptionError);
      expect(error, JSON.stringify(options)).toMatchObject({ option });
    }
    expect(await getNext()).toBeUndefined();
    await expect(harness.get(ClientStan).emitAsync('report.due', 'x', nine)).rejects.toThrow(/"cron".*StanOutbox\.add/);
  });

  it('is rejected by a store without schedules, which still cancels delayed events', async () => {
    class PlainStore extends MemoryEventStore {
      override openOutbox(service: string, onCommit: () => void): OutboxStore<never> {
        return Object.assign(super.openOutbox(service, onCommit), {
          schedules: undefined,
          fireSchedules: undefined,
          stats: async () => ({ waiting: 0, refused: 0, later: 0, oldestMs: 0 }),
        });
      }
    }
    const { add, cancel } = await start({ store: new PlainStore() });
    await expect(add('x', nine)).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION', option: 'store' });
    await add('x', { id: 'acme', delayMs: 60_000 });
    expect(await cancel('acme')).toBe(true);
  });
});

describe('StanContext.getDueAt()', () => {
  it('is the due time of a delayed event or a cron run, and undefined for other events', async () => {
    startOnFirstOfMarch();
    const { harness, runs, add } = await start();
    const [client, at] = [harness.get(ClientStan), new Date('2027-03-02T00:00Z')];
    await add('outbox', { at }, 'plain');
    await add('outbox with id', { id: 'a', delayMs: 86_400_000 }, 'plain');
    // Without an id, two events with one due time are not duplicates.
    for (const data of ['client', 'client again']) await client.emitAsync('plain', data, { at });
    await client.emitAsync('plain', 'client with id', { id: 'b', at });
    await client.emitAsync('plain', 'at once');
    await harness.advance('310d');
    const delayed = ['outbox', 'outbox with id', 'client', 'client again', 'client with id'];
    expect(Object.fromEntries(runs.map(({ data, dueAt }) => [data, dueAt]))).toStrictEqual({
      ...Object.fromEntries(delayed.map((name) => [name, at.toISOString()])),
      'at once': undefined,
      yearly: '2028-01-02T00:00:00.000Z',
    });
  });

  it.for(['id=a&_due=86400000', '_at=86400000', 'id=1970-01-02T00:00:00.000Z&_cron=x', 'id=1970-01-02&_after='])(
    'survives a dead letter of an event with the headers %s',
    (fields) => {
      const message = { subject: 'a', sequence: 1, timestampNs: 1, data: Buffer.from('1') };
      const info = { handler: 'h', service: 's', clientId: 'c', deliveries: 1, error: new Error('failed') };
      const deadLetter = createDeadLetter({ ...message, headerText: `stan-headers/1?${fields}` } as never, info);
      expect(findDueTime(originalHeaderText(deadLetter))).toBe(86_400_000);
    },
  );

  it('is set by createStanContext()', () => {
    expect([createStanContext({ dueAt: new Date(5) }).getDueAt(), createStanContext().getDueAt()]).toEqual([
      new Date(5),
      undefined,
    ]);
  });
});
