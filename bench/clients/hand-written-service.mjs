// The services of workers/service.mjs, written with the raw client, and pg, TypeORM or MongoDB's driver: no Nest, retries,
// timeouts or health checks.
import { once } from 'node:events';
import { promisify } from 'node:util';

import { jetstream } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import stan from 'node-nats-streaming';

import { uniqueName } from '../harness/meter.mjs';
import { createInbox } from './database.mjs';
import { loadClient } from './index.mjs';
import { MongoPollingOutbox, PollingOutbox } from './polling-outbox.mjs';

/** The default of this package. */
const maxInFlight = 64;

export async function startOrders({ broker, input, output, db, accept }) {
  const { transaction, sendBoth = (first, second) => first().then(second) } = db;
  const publisher = await connectPublisher(broker);
  const outbox = await (db.database === undefined ? startOutbox : startMongoOutbox)(db, publisher);

  const group = uniqueName();
  const handle = async (order, ack) => {
    await transaction(async (tx) => {
      if (!(await db.recordInbox(tx, group, order.id))) return;
      await sendBoth(
        () => db.insertOrder(tx, order),
        () => outbox.add(tx, output, accept(order), { key: order.customer }),
      );
    });
    ack();
    outbox.kick();
  };
  const { subscribe } = await loadClient('raw client', broker);
  const unsubscribe = await subscribe(broker, { subjects: [input], group, handler: 'manual', maxInFlight }, handle);
  const stop = async () => {
    await outbox.stop();
    await unsubscribe();
    await publisher.close();
  };
  return { stop };
}

export async function startShipping({ broker, output }, onEvent) {
  const { subscribe } = await loadClient('raw client', broker);
  return subscribe(broker, { subjects: [output], group: uniqueName(), handler: 'bare', maxInFlight }, onEvent);
}

async function startOutbox(db, publisher) {
  const { pool, transaction, query, toStatement } = db;
  const outbox = new PollingOutbox(pool, publisher, toStatement);
  await outbox.createTable();
  await createInbox(db);
  outbox.start((work) => transaction((tx) => work({ query: async (...args) => ({ rows: await query(tx, ...args) }) })));
  return outbox;
}

async function startMongoOutbox({ database }, publisher) {
  await database.collection('inbox').createIndex({ handledAt: 1 });
  await database.createCollection('outbox');
  const outbox = new MongoPollingOutbox(database, publisher);
  outbox.start((work) => work());
  return outbox;
}

async function connectPublisher({ kind, url, clusterId }) {
  if (kind === 'jetstream') {
    const connection = await connect({ servers: url });
    const js = jetstream(connection);
    return {
      emitAsync: (subject, event) => js.publish(subject, JSON.stringify(event), { msgID: event.id }),
      close: () => connection.close(),
    };
  }
  const client = stan.connect(clusterId, uniqueName(), { url });
  await once(client, 'connect');
  const publish = promisify(client.publish.bind(client));
  return { emitAsync: (subject, event) => publish(subject, JSON.stringify(event)), close: () => client.close() };
}
