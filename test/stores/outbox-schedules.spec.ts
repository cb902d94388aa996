// @module-tag slow
import type { StanContext, StanEventStore } from 'nestjs-stan';
import { StanOutbox } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { StanBroker } from 'nestjs-stan/broker';
import { MongoEventStore, fromMongo } from 'nestjs-stan/mongodb';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { describe, expect, it, vi } from 'vitest';
import { endedMs } from '../../lib/core/store/outbox-schedules.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { runCommand } from '../support/run-command.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

const patient = { timeoutMs: 60_000 };
/** Not due while a test runs, except on one day in four years. */
const leapDay = { cron: '0 0 29 2 *', timeZone: 'UTC' };

describe('outbox schedules on Postgres', () => {
  const postgres = usePostgres();

  workEndToEnd(() => {
    const schema = postgres.schema();
    const update = (text: string, ...values: unknown[]) =>
      postgres.pool.query(`UPDATE ${schema}.outbox SET ${text}`, values);
    return {
      store: new PostgresEventStore(fromPg(postgres.pool), { schema, sweepMs: 50 }),
      flags: ['--database', postgres.url, '--schema', schema],
      makeDue: (atMs) => update('due_at = $1, added_at = $1 WHERE due_at IS NOT NULL', atMs),
      move: (from, to) => update('service = $2 WHERE service = $1', from, to),
    };
  });

  it.for(['schedules', 'delayed events'])(
    'two calls that replace %s in opposite orders do not deadlock',
    async (kind) => {
      const store = new PostgresEventStore(fromPg(postgres.pool), { schema: postgres.schema() });
      const broker = await StanBroker.start({ port: 0 });
      cleanUpAfterTest(() => broker.close());
      const { app } = await startServiceApp(broker, { options: { service: 'reports', store, outbox: true } });
      const timing = kind === 'schedules' ? leapDay : { delayMs: 3_600_000 };
      const addMany = (tx, ids: string[]) =>
        app.get(StanOutbox).addMany(
          tx,
          ids.map((id) => ({ subject: 'report', data: {}, options: { id, ...timing } })),
        );
      const ids = ['a', 'm', 'z'];
      await store.transaction((tx) => addMany(tx, ids));
      const waiting = `SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()`;
      let calls: Promise<unknown>[] = [];
      // Both calls wait for this transaction, after each has locked what it can.
      await store.transaction(async (tx) => {
        await addMany(tx, ['m']);
        calls = [ids, ids.toReversed()].map((list) => store.transaction((other) => addMany(other, list)));
        await eventually(async () => (await postgres.pool.query(waiting)).rowCount! >= 2, patient);
      });
      expect(await Promise.allSettled(calls)).toMatchObject([{ status: 'fulfilled' }, { status: 'fulfilled' }]);
    },
  );

  it('are not read by the statements of an idle instance', async () => {
    const schema = postgres.schema();
    const sql = fromPg(postgres.pool);
    let readCount = 0;
    const countReads = `SELECT sum(pg_stat_get_xact_tuples_returned(oid)) AS count FROM pg_class
                         WHERE relnamespace = CAST('${schema}' AS regnamespace)`;
    const query: typeof sql.query = async (tx, text, values) => {
      if (!/due_at <=|next_due_at/.test(text)) return sql.query(tx, text, values);
      const [before] = await sql.query(tx, countReads, []);
      const rows = await sql.query(tx, text, values);
      const [after] = await sql.query(tx, countReads, []);
      readCount += Number(after.count) - Number(before.count);
      return rows;
    };
    const store = new PostgresEventStore({ transaction: (work) => sql.transaction(work), query }, { schema });
    await store.prepare();
    const outbox = store.openOutbox('reports', () => undefined);
    await outbox.prepare();
    const schedule = { subject: 'report', headerText: '', payload: Buffer.alloc(0), ttlMs: undefined, dueAtMs: 2_000 };
    await store.transaction((tx) =>
      outbox.schedules!.save(
        tx,
        upTo(2_000).map((id) => ({ ...schedule, id: String(id) })),
      ),
    );
    await postgres.pool.query(`ANALYZE ${schema}.outbox`);
    await outbox.stats(1_000);
    await outbox.round((round) => round.inspect('a', []));
    await outbox.round((round) => round.sweep(1_000, 250).then(() => round.fireSchedules!(1_000, 250, async () => [])));
    expect(readCount).toBeLessThan(20);
    await outbox.stats(2_000);
    expect(readCount).toBeGreaterThanOrEqual(2_000);
  });

  it("count towards the next due time that a round reports, like the service's delayed events", async () => {
    const store = new PostgresEventStore(fromPg(postgres.pool), { schema: postgres.schema() });
    await store.prepare();
    const [outbox, other] = ['reports', 'other'].map((service) => store.openOutbox(service, () => undefined));
    await outbox.prepare();
    const event = { subject: 'report', id: 'a', headerText: '', payload: Buffer.alloc(0), ttlMs: undefined };
    const delay = (to: typeof outbox, dueAtMs: number) =>
      store.transaction((tx) => to.add(tx, { ...event, key: undefined, addedAtMs: dueAtMs, dueAtMs }));
    const getNextDueTime = async () => (await outbox.round((round) => round.inspect('a', []))).nextDueAtMs;
    await delay(other, 1_000);
    expect(await getNextDueTime()).toBe(Infinity);
    await store.transaction((tx) => outbox.schedules!.save(tx, [{ ...event, dueAtMs: 3_000 }]));
    expect(await getNextDueTime()).toBe(3_000);
    await delay(outbox, 2_000);
    expect(await getNextDueTime()).toBe(2_000);
  });
});

describeWithMongo('outbox schedules on MongoDB', () => {
  const mongo = useMongo();

  workEndToEnd(() => {
    const name = mongo.database();
    const events = mongo.client.db(name).collection('nestjs_stan.outbox');
    return {
      store: new MongoEventStore(fromMongo(mongo.client, name), { sweepMs: 50 }),
      flags: ['--database', `${mongo.server.url}${name}`],
      makeDue: (atMs) => events.updateMany({ isDelayed: true }, { $set: { dueAtMs: atMs, addedAtMs: atMs } }),
      move: (from, to) => events.updateMany({ service: from }, { $set: { service: to } }),
    };
  });

  it('add no query to a sweep while none is due', async () => {
    const name = mongo.database();
    const find = vi.spyOn(Object.getPrototypeOf(mongo.client.db(name).collection('any')), 'find');
    cleanUpAfterTest(() => find.mockRestore());
    await expectNoExtraQuery(new MongoEventStore(fromMongo(mongo.client, name)), () => find.mock.calls.length);
  });
});

async function expectNoExtraQuery(store: StanEventStore, countQueries: () => number): Promise<void> {
  await store.prepare();
  const outbox = store.openOutbox!('reports', () => undefined);
  await outbox.prepare();
  const event = { subject: 'report', id: 'a', headerText: '', payload: Buffer.alloc(0), ttlMs: undefined };
  await store.transaction(async (tx) => {
    await outbox.schedules!.save(tx, [{ ...event, dueAtMs: 2_000 }]);
    await outbox.add(tx, { ...event, key: undefined, addedAtMs: 2_500, dueAtMs: 2_500 });
  });
  const sweep = (now: number) =>
    outbox.round(async (round) => {
      const before = countQueries();
      const swept = await round.sweep(now, 1);
      const fired = await round.fireSchedules!(now, 1, async () => [{ occurrence: undefined, nextMs: 9_000 }]);
      return { swept, fired, queries: countQueries() - before };
    });
  expect(await sweep(1_000)).toEqual({ swept: 0, fired: 0, queries: 1 });
  // The earlier schedule does not use up the limit of the delayed events.
  expect(await sweep(3_000)).toMatchObject({ swept: 1, fired: 1 });
}

interface Database {
  readonly store: StanEventStore;
  readonly flags: string[];
  readonly makeDue: (atMs: number) => Promise<unknown>;
  readonly move: (from: string, to: string) => Promise<unknown>;
}

function workEndToEnd(create: () => Database): void {
  it('adds each occurrence once, behind the earlier ones of its key, and deletes a schedule with its last', async () => {
    const { store } = create();
    await store.prepare();
    const outbox = store.openOutbox!('reports', () => undefined);
    await outbox.prepare();
    const content = { subject: 'report', id: 'a', payload: Buffer.alloc(0), ttlMs: undefined };
    // A save has written the first missed due time.
    await store.transaction(async (tx) => {
      await outbox.schedules!.save(tx, [{ ...content, headerText: '', dueAtMs: 2_000 }]);
      await outbox.add(tx, { ...content, key: 'k', headerText: '1000', addedAtMs: 1_000, dueAtMs: undefined });
    });
    const query = { limit: 10, maxBytes: 1e6, exceptRefs: [], exceptSubjects: [] };
    const occurrence = { id: 'a@2000', key: 'k', headerText: '2000', addedAtMs: 2_000 };
    const inRound = await outbox.round(async (round) => {
      await round.fireSchedules!(3_000, 10, async () => [{ occurrence, nextMs: endedMs }]);
      return round.read(query);
    });
    expect(inRound.map(({ key, headerText }) => `${key} ${headerText}`)).toEqual(['k 1000', 'k 2000']);
    // With other refs after the commit, the relay would publish them again.
    expect(await outbox.round((round) => round.read(query))).toEqual(inRound);
    expect(await outbox.schedules!.get(content, { signal: new AbortController().signal })).toBeUndefined();
  });

  contract(
    'with a service',
    (t) => {
      async function start(store: StanEventStore, { service = 'reports', outboxRelay = true } = {}) {
        const subject = fresh('report');
        const runs: { id: string; data: unknown; dueAt: Date }[] = [];
        const handle = (data: unknown, context: StanContext) =>
          runs.push({ id: context.getEventId()!, data, dueAt: context.getDueAt()! });
        const started = await startServiceApp(t.broker, {
          options: { service, store, outbox: true, outboxRelay },
          controllers: [listenerFor(subject, {}, handle)],
        });
        const outbox = started.app.get(StanOutbox);
        const save = (ids: string[], to = subject) =>
          store.transaction((tx) =>
            outbox.addMany(
              tx,
              ids.map((id) => ({ subject: to, data: { tenant: id }, options: { id, ...leapDay } })),
            ),
          );
        return { ...started, subject, runs, outbox, save };
      }

      it('two instances publish each of many due schedules once, and move them on', async () => {
        const { store, makeDue } = create();
        const { runs, save, outbox, subject } = await start(store);
        await start(store);
        const ids = upTo(600).map(String);
        await save(ids);
        const before = await outbox.getSchedule(subject, '1');
        const dueAt = new Date(Date.now() - 1_000);
        await makeDue(dueAt.getTime());
        await eventually(async () => runs.length >= ids.length && (await outbox.stats()).waiting === 0, patient);
        // A lease that expires on a busy machine may repeat a publish, but never under another id.
        expect(new Set(runs.map(({ id }) => id))).toEqual(
          new Set(ids.map((id) => `${subject}/${id}@${dueAt.toISOString()}`)),
        );
        expect(runs).toContainEqual({ id: `${subject}/1@${dueAt.toISOString()}`, data: { tenant: '1' }, dueAt });
        expect(await outbox.getSchedule(subject, '1')).toEqual(before);
      });

      it('an edit and cancel() keep an occurrence that is due', async () => {
        const { store, makeDue, flags } = create();
        const { save, outbox, subject } = await start(store, { outboxRelay: false });
        await save(['edited', 'cancelled']);
        const dueAt = new Date(Date.now() - 1_000);
        await makeDue(dueAt.getTime());
        await save(['edited']);
        expect(await store.transaction((tx) => outbox.cancel(tx, subject, 'cancelled'))).toBe(true);
        const events = JSON.parse((await runCommand(t.broker, 'outbox', 'list', '--json', ...flags)).out);
        expect(events.map(({ id }) => id).sort()).toEqual(
          ['cancelled', 'edited'].map((id) => `${subject}/${id}@${dueAt.toISOString()}`),
        );
        expect(await outbox.getSchedule(subject, 'cancelled')).toBeUndefined();
        expect((await outbox.getSchedule(subject, 'edited'))!.nextDueAt.getTime()).toBeGreaterThan(Date.now());
      });

      it('the commands list, filter and run schedules, and do not treat them as events', async () => {
        const { store, flags } = create();
        const { save, runs, subject, outbox, health } = await start(store);
        await save(['a', 'b', 'c']);
        await save(['a'], 'zone');
        const run = (...argv: string[]) => runCommand(t.broker, ...argv, ...flags);
        const list = async (...argv: string[]) =>
          JSON.parse((await run('schedules', 'list', '--json', ...argv)).out).map((one) => `${one.subject} ${one.id}`);
        expect((await run('schedules', 'list', '--limit', '3')).err).toContain('--cursor 3');
        expect(await list('--limit', '2', '--cursor', '1')).toEqual([`${subject} b`, `${subject} c`]);
        expect(await list('--id', 'a')).toEqual([`${subject} a`, 'zone a']);
        expect([await list('--subject', 'zone'), await list('--service', 'other')]).toEqual([['zone a'], []]);
        expect((await run('schedules', 'list', '--id', 'b')).out).toMatch(
          / b +reports +0 0 29 2 \* \(UTC\) +\d{4}-02-29/,
        );

        const before = await outbox.getSchedule(subject, 'b');
        const { out } = await run('schedules', 'run', subject, '--id', 'b');
        await eventually(() => runs.length === 1, patient);
        const dueAt = runs[0].dueAt.toISOString();
        expect([runs[0].id, runs[0].data, out]).toEqual([
          `${subject}/b@${dueAt}`,
          { tenant: 'b' },
          expect.stringContaining(dueAt),
        ]);
        expect((await run('schedules', 'run', subject, '--id', 'd')).err).toContain('no outbox has the schedule');

        await eventually(async () => (await outbox.stats()).waiting === 0, patient);
        expect((await run('outbox', 'list', '--json')).out.trim()).toBe('[]');
        expect((await run('outbox', 'discard', '--subject', subject, '--yes')).err).toContain('has no event');
        expect((await run('doctor', '--json')).out).not.toContain('outbox');
        expect([outbox.problems(), await outbox.getSchedule(subject, 'b')]).toEqual([[], before]);
        expect(JSON.stringify(await health.check())).not.toContain('degraded');
      });

      it('the commands show the options of a schedule, say what an empty list lacks, and cancel after a confirmation', async () => {
        const { store, flags } = create();
        const reports = await start(store);
        const { save, outbox, subject } = reports;
        await save(['a', 'b']);
        await (await start(store, { service: 'other' })).save(['a'], subject);
        const from = new Date('2080-01-31T08:00Z');
        const options = { id: 'c', every: { months: 1 }, from, times: 12, missed: 'all' } as const;
        await store.transaction((tx) => outbox.add(tx, 'zone', {}, options));
        const run = (...argv: string[]) => runCommand(t.broker, 'schedules', ...argv, ...flags);
        const list = async () =>
          JSON.parse((await run('list', '--json')).out).map(({ service, id }) => `${service} ${id}`);
        expect((await run('list', '--service', 'reports/*', '--id', 'c')).out).toContain(
          'every 1 month (UTC), from 2080-01-31T08:00:00Z, 12 times, missed: all',
        );
        expect((await run('list', '--subject', 'zone', '--id', 'a')).err).toBe(
          'no schedule matches --subject zone --id a\n',
        );
        expect((await runCommand(t.broker, 'schedules', 'list', '--id', 'a')).err).toContain('only with --database');

        await reports.close();
        const forgotten = await runCommand(t.broker, 'forget', 'reports', '--yes', ...flags);
        expect(forgotten.out + forgotten.err).toMatch(/keeps 3 schedules.*schedules cancel/);
        expect((await run('cancel', '--yes')).err).toContain('--service');
        expect((await run('cancel', '--service', 'reports')).err).toMatch(/Cancel 3 schedules .*nothing was changed/s);
        expect((await run('cancel', '--service', 'reports', '--id', 'd', '--yes')).err).toContain(
          'no outbox has a matching',
        );
        await run('cancel', '--service', 'reports', '--id', 'a', '--yes');
        await run('cancel', '--service', 'reports', '--subject', 'zone', '--yes');
        expect(await list()).toEqual(['other a', 'reports b']);
        expect((await run('cancel', '--service', 'reports/*', '--yes')).out).toBe('cancelled 1 schedule\n');
        expect(await list()).toEqual(['other a']);
      });

      it('StanAdmin pages through several stores, and does not reveal a redacted id', async () => {
        const stores = [create().store, create().store];
        await (await start(stores[0])).save(['a', 'b', 'c'], 'report');
        await (await start(stores[1], { service: 'other' })).save(['d', 'secret'], 'report');
        const { url: servers, clusterId, monitoringUrl: monitoring } = t.broker;
        const redact = {
          payload: (data: Buffer) => Buffer.from(String(data).replace('secret', '[redacted]')),
          headers: (all) => all,
        };
        const alias = expect.stringMatching(/^\[redacted \w{8}\]$/);
        const admin = new StanAdmin({ servers, clusterId, monitoring, stores, redact });
        cleanUpAfterTest(() => admin.close());
        const pages: unknown[] = [];
        for (let cursor: string | undefined = '0'; cursor !== undefined;) {
          const page = await admin.schedules.list({ subject: 'report', limit: 2, cursor });
          pages.push(page.items.map(({ id }) => id));
          cursor = page.next;
        }
        expect(pages).toEqual([['a', 'b'], ['c', 'd'], [alias]]);
        const list = async (id: string) => (await admin.schedules.list({ id })).items;
        expect([await list('secret'), await list('a')]).toMatchObject([[], [{ payload: { text: '{"tenant":"a"}' } }]]);
        const [hidden] = await list(pages.flat().at(-1) as string);
        expect([hidden.service, JSON.stringify(hidden)]).toEqual(['other', expect.not.stringContaining('secret')]);
        const name = { service: 'other', subject: 'report', id: hidden.id };
        expect(await admin.schedules.run(name)).toMatchObject({ done: 1 });
        expect(await admin.schedules.cancel(name)).toMatchObject({ done: 1 });
      });

      it('StanAdmin hides a redacted id in occurrences and delayed events, whose actions accept its alias', async () => {
        const { store } = create();
        const { save, outbox, subject } = await start(store, { outboxRelay: false });
        const tenant = 'ann@example.com';
        await save([tenant]);
        await store.transaction(async (tx) => {
          await outbox.add(tx, subject, { tenant }, { id: `remind-${tenant}`, delayMs: 3_600_000 });
          await outbox.add(tx, subject, { tenant }, { id: 'e1', key: 'order-1' });
          await outbox.add(tx, subject, { tenant }, { id: 'e2', key: tenant });
        });
        const { url: servers, clusterId, monitoringUrl: monitoring } = t.broker;
        const payload = (data: Buffer) => Buffer.from(String(data).replace(tenant, '[redacted]'));
        const redact = { payload, headers: (all) => all };
        const admin = new StanAdmin({ servers, clusterId, monitoring, stores: [store], redact });
        cleanUpAfterTest(() => admin.close());
        await admin.schedules.run({ subject, id: tenant });

        const find = async (query: object) => (await admin.events({ subject, ...query })).outbox;
        const [{ items }, delayed] = [await admin.outbox.list(), await admin.delayed.list({ service: 'reports' })];
        const alias = expect.stringMatching(/^\[redacted \w{8}\]$/);
        expect(items.map(({ id }) => id).sort()).toEqual([alias, alias, 'e1', 'e2']);
        expect(JSON.stringify([items, delayed, await find({ where: 'tenant=[redacted]' })])).not.toContain(tenant);
        expect([await find({ id: `remind-${tenant}` }), await find({ key: tenant })]).toEqual([[], []]);
        const [schedule] = (await admin.schedules.list({ subject })).items;
        expect([await find({ id: tenant }), await find({ id: schedule.id })]).toMatchObject([[], [{ id: alias }]]);
        expect(await find({ key: 'order-1' })).toMatchObject([{ id: 'e1', headers: { key: 'order-1' } }]);
        expect(await admin.outbox.discard({ subject, id: delayed.items[0].id })).toMatchObject({ done: 1 });
        expect(await outbox.stats()).toMatchObject({ waiting: 3, later: 0 });
      });

      it('doctor reports the overdue schedules of a renamed service, which run once they are moved', async () => {
        const { store, flags, makeDue, move } = create();
        const renamed = await start(store, { service: 'new-name' });
        const old = await start(store, { service: 'old-name' });
        await old.save(['acme'], renamed.subject);
        await old.close();
        await makeDue(Date.now() - 120_000);
        const findings = JSON.parse((await runCommand(t.broker, 'doctor', '--json', ...flags)).out);
        expect(findings.filter(({ rule }) => rule.startsWith('outbox'))).toMatchObject([
          {
            rule: 'outbox-schedules-overdue',
            service: 'old-name',
            remedy: expect.stringContaining('schedules cancel'),
          },
        ]);
        await move('schedules of old-name', 'schedules of new-name');
        await eventually(() => renamed.runs.length === 1, patient);
      });
    },
    { clock: 'real' },
  );
}
