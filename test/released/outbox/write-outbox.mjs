/**
 * In a built checkout of a release, `node PATH/write-outbox.mjs NUMBER` dumps the outbox that a service leaves in Postgres
 * and in MongoDB when its broker has refused one event and then gone down.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { dependency, entry, main, startMongo, startPostgres, until } from '../support.mjs';
import { dumpCollections } from '../dump-collections.mjs';
import { dumpSchema } from '../dump-schema.mjs';

const [, , number] = process.argv;
const { Module } = dependency('@nestjs/common');
const { NestFactory } = dependency('@nestjs/core');
const { StanModule, StanOutbox } = await entry('.');
const { StanBroker } = await entry('./broker');

async function fillOutbox(store) {
  // Only reserves a port. `add()` accepts the large event as long as the client has not seen the broker's limit.
  const { url, port, clusterId } = await StanBroker.start({ port: 0 }).then((one) => one.close().then(() => one));
  const serializer = { serialize: ({ data }) => (Buffer.isBuffer(data) ? data : JSON.stringify(data)) };
  const options = { service: 'orders', servers: url, clusterId, store, outbox: true, outboxRelay: true, serializer };
  class App {}
  Module({ imports: [StanModule.forRoot(options)] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
  const outbox = app.get(StanOutbox);
  const add = (...event) => store.transaction((tx) => outbox.add(tx, ...event));

  await add('order:created', { note: 'x'.repeat(600) }, { id: 'refused', key: 'o-1' });
  await add('order:paid', { total: 1 }, { id: 'behind-refused', key: 'o-1' });
  const broker = await StanBroker.start({ port, maxPayloadBytes: 512 });
  if (!(await until(async () => (await outbox.stats()).refused === 1))) throw new Error('no event was refused');
  await broker.close();

  const headers = { tenant: 'Zoë & Co', 'content-type': 'application/json' };
  await add('order:created', { city: 'Köln' }, { id: 'with-headers', key: 'o-2', headers });
  await add('order:paid', Buffer.from([0, 255, 39, 92, 10, 128]), { id: 'binary', key: 'o-2' });
  await add('order:paid', { total: 2 }, { id: 'after-binary', key: 'o-2' });
  await add('order:created', { guest: true }, { id: 'without-key' });
  for (const id of ['delayed', 'to-cancel'])
    await add('order:expired', { order: 'o-2' }, { id, key: 'o-2', at: new Date('2100-01-01T00:00:00Z') });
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
