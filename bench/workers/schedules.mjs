// One instance of a service with a schedule per customer in Postgres, or the same on pg-boss.
import { setTimeout as sleep } from 'node:timers/promises';

import { Test } from '@nestjs/testing';
import { ClientStan, StanModule, StanOutbox } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import pg from 'pg';

import { loadPeer } from '../clients/load-peer.mjs';
import { startMeter, uniqueName } from '../harness/meter.mjs';

const everyMinute = '* * * * *';
const zones = Intl.supportedValuesOf('timeZone').filter((zone) => zone.startsWith('Europe/'));
const getZone = (index) => zones[index % zones.length];

/** Measures from the start of an instance whose schedules are all due, until the broker has acked their events. */
export async function fire({ count, ...setup }) {
  const service = await openService(setup, count, everyMinute);
  const { pool, table, store, outbox } = service;
  const dueAtMs = await untilNextMinute();
  const exists = async (condition, ...values) =>
    (await pool.query(`SELECT FROM ${table} WHERE ${condition} LIMIT 1`, values)).rowCount > 0;
  const stop = startMeter();
  await service.start();

  // Each probe is an ordinary event, timed until the relay has removed it.
  let maxMs = 0;
  for (;;) {
    const startedAt = performance.now();
    const { id } = await store.transaction((tx) => outbox.add(tx, setup.subject, { isProbe: true }));
    while (await exists('id = $1', id)) await sleep(10);
    maxMs = Math.max(maxMs, performance.now() - startedAt);
    const isDue = await exists('service = $1 AND due_at <= $2', `schedules of ${service.name}`, dueAtMs);
    if (!isDue && !(await exists('service = $1 AND due_at IS NULL AND added_at <= $2', service.name, dueAtMs))) break;
    await sleep(100);
  }
  const result = stop(count);
  await service.close();
  return { ...result, maxMs };
}

/** Measures until pg-boss has created the jobs. It has no broker to publish them to. */
export async function fireOnPgBoss({ count, database }) {
  const { PgBoss } = loadPeer('pg-boss');
  const schema = uniqueName().replaceAll('-', '_');
  const options = { connectionString: database.url, schema, supervise: false };
  const writer = await new PgBoss({ ...options, schedule: false }).start();
  await writer.createQueue('report');
  let next = 0;
  const save = async () => {
    for (let index = next++; index < count; index = next++)
      await writer.schedule('report', everyMinute, { tenantId: index }, { key: `tenant-${index}`, tz: getZone(index) });
  };
  await Promise.all(Array.from({ length: 8 }, save));
  await writer.stop({ graceful: false });
  const pool = new pg.Pool({ connectionString: database.url });
  await pool.query(`ANALYZE ${schema}.schedule`);
  await untilNextMinute();

  const boss = new PgBoss(options);
  const stop = startMeter();
  await boss.start();
  const countJobs = `SELECT count(*) AS jobs FROM ${schema}.job WHERE name = 'report'`;
  while (Number((await pool.query(countJobs)).rows[0].jobs) < count) await sleep(200);
  const result = stop(count);
  await boss.stop({ graceful: false });
  await pool.query(`DROP SCHEMA ${schema} CASCADE`);
  await pool.end();
  return result;
}

let idle;

export async function startIdle({ count, ...setup }) {
  idle = await openService(setup, count, '0 9 29 2 *');
  await idle.start();
  globalThis.gc();
}

/** Resolves with this process's CPU time in microseconds. */
export async function measureIdle({ ms }) {
  const stop = startMeter();
  await sleep(ms);
  return stop(1).cpuMicros;
}

export function stopIdle() {
  return idle.close();
}

/** Resolves with the start of that minute. */
async function untilNextMinute() {
  const atMs = Math.ceil(Date.now() / 60_000) * 60_000;
  await sleep(atMs + 100 - Date.now());
  return atMs;
}

/** Saves `count` schedules in an empty schema. The relay runs from `start()` on. */
async function openService({ broker, database, subject }, count, cron) {
  const name = uniqueName();
  const schema = name.replaceAll('-', '_');
  const table = `${schema}.outbox`;
  const pool = new pg.Pool({ connectionString: database.url });
  const store = new PostgresEventStore(fromPg(pool), { schema });
  await store.prepare();
  const options = { service: name, servers: broker.url, driver: jetstream(), store, outbox: true, outboxRelay: true };
  const app = await Test.createTestingModule({ imports: [StanModule.forRoot(options)] }).compile();
  await app.get(ClientStan).connect();
  const outbox = app.get(StanOutbox);
  await outbox.stats();
  for (let first = 0; first < count; first += 1_000) {
    const events = Array.from({ length: Math.min(1_000, count - first) }, (_, offset) => ({
      subject,
      data: { tenantId: first + offset },
      options: { id: `tenant-${first + offset}`, cron, timeZone: getZone(first + offset) },
    }));
    await store.transaction((tx) => outbox.addMany(tx, events));
  }
  await pool.query(`VACUUM ANALYZE ${table}`);
  const close = async () => {
    await app.close();
    await pool.query(`DROP SCHEMA ${schema} CASCADE`);
    await pool.end();
  };
  return { name, table, pool, store, outbox, start: () => app.init(), close };
}
