// @module-tag slow
import { Module } from '@nestjs/common';
import { StanModule, StanOutbox } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { StanTestHarness } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { usePostgres } from '../support/postgres/use-postgres.js';

const postgres = usePostgres();

it("the harness relays the events of its process, also after a restart, and leaves a real service's alone", async () => {
  const store = new PostgresEventStore(fromPg(postgres.pool), { schema: postgres.schema() });
  const real = store.openOutbox('orders', () => undefined);
  await store.prepare();
  await real.prepare();
  const event = { subject: 'placed', key: 'k', headerText: '', payload: Buffer.from('"real"'), ttlMs: undefined };
  for (const dueAtMs of [undefined, Date.now() + 600_000])
    await store.transaction((tx) => real.add(tx, { ...event, id: String(dueAtMs), addedAtMs: Date.now(), dueAtMs }));
  const start = async (outboxRelay: boolean, name: string) => {
    @Module({ imports: [StanModule.forRoot({ service: 'orders', store, outbox: true, outboxRelay })] })
    class AppModule {}
    const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 20_000 });
    cleanUpAfterTest(() => harness.close());
    await store.transaction((tx) => harness.get(StanOutbox).add(tx, 'placed', name, { key: 'k' }));
    return harness;
  };

  await (await start(false, 'first')).close();
  const harness = await start(true, 'second');
  await harness.advance('11m');
  expect(harness.facts('emitted', 'placed').map(({ data }) => data)).toEqual(['first', 'second']);
  expect(await real.stats(Date.now())).toMatchObject({ waiting: 1, later: 1 });
});

it("the harness fires the schedules of its process, and leaves a real service's alone", async () => {
  const store = new PostgresEventStore(fromPg(postgres.pool), { schema: postgres.schema() });
  const real = store.openOutbox('orders', () => undefined).schedules;
  @Module({ imports: [StanModule.forRoot({ service: 'orders', store, outbox: true })] })
  class AppModule {}
  const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 20_000 });
  cleanUpAfterTest(() => harness.close());
  const name = { subject: 'report', id: 'hourly' };
  const schedule = { ...name, headerText: '', payload: Buffer.from('"real"'), ttlMs: undefined, dueAtMs: Date.now() };
  await store.transaction((tx) => real.save(tx, [schedule]));
  await store.transaction((tx) =>
    harness.get(StanOutbox).add(tx, 'report', 'own', { id: 'hourly', cron: '0 * * * *' }),
  );

  await harness.advance('1h');
  expect(new Set(harness.facts('emitted', 'report').map(({ data }) => data))).toEqual(new Set(['own']));
  expect(await store.transaction((tx) => real.get(name, { tx }))).toEqual(schedule);
});
