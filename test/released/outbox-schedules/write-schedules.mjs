/**
 * In a built checkout of a release, `node PATH/write-schedules.mjs NUMBER` dumps an outbox with schedules, in Postgres and
 * in MongoDB. The outbox's clock is set, so that each due time is either long past or in 2100.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { dumpCollections } from '../dump-collections.mjs';
import { dumpSchema } from '../dump-schema.mjs';
import { dependency, entry, freePort, fromRoot, main, startMongo, startPostgres, until } from '../support.mjs';

const [, , number] = process.argv;
const { Module } = dependency('@nestjs/common');
const { NestFactory } = dependency('@nestjs/core');
const { StanModule, StanOutbox } = await entry('.');
const { StanBroker } = await entry('./broker');
const { systemClock } = await fromRoot('dist/lib/core/util/clock.js');

async function fillOutbox(store) {
  // `add()` accepts the large payload as long as the client has not seen the broker's limit.
  const port = await freePort();
  const options = { service: 'reports', servers: `nats://127.0.0.1:${port}`, clusterId: 'test-cluster' };
  class App {}
  Module({ imports: [StanModule.forRoot({ ...options, store, outbox: true, outboxRelay: true })] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
  const outbox = app.get(StanOutbox);
  const setClock = (time) => outbox.followClock({ ...systemClock, epochMs: () => Date.parse(time) });
  const add = (data, options) => store.transaction((tx) => outbox.add(tx, 'report.due', data, options));
  const yearly = '0 9 1 1 *';
  await add({ delayed: true }, { at: new Date('2100-01-01T10:00:00Z') });

  // The broker refuses its occurrence of 2099, which therefore stays in the outbox.
  setClock('2098-06-01');
  await add({ note: 'x'.repeat(600) }, { id: 'fired', cron: yearly });
  const broker = await StanBroker.start({ port, maxPayloadBytes: 512 });
  setClock('2099-06-01');
  if (!(await until(async () => (await outbox.stats()).refused === 1))) throw new Error('no occurrence was refused');
  await broker.close();

  const headers = { tenant: 'Zoë & Co' };
  await add({ city: 'Köln' }, { id: 'berlin', cron: yearly, timeZone: 'Europe/Berlin', key: 'k-1', headers });
  for (const id of ['to-cancel', 'to-replace']) await add({ id }, { id, cron: yearly });
  setClock('2020-06-01');
  await add({ overdue: true }, { id: 'overdue', cron: yearly });
  await app.close();
}

await main(async () => {
  const postgres = await startPostgres();
  await fillOutbox(postgres.store);
  writeFileSync(join(import.meta.dirname, `${number}.sql`), await dumpSchema(postgres.pool, 'nestjs_stan'));

  const mongo = await startMongo();
  await fillOutbox(mongo.store);
  writeFileSync(join(import.meta.dirname, `${number}.json`), await dumpCollections(mongo.client.db('orders')));
});
