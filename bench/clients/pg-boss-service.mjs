// The services of workers/service.mjs on pg-boss. A transactional worker commits a job's completion with its writes; any other
// needs an inbox row to take effect once.
import { createInbox, insertOrders } from './database.mjs';
import { loadPeer } from './load-peer.mjs';

const { PgBoss } = loadPeer('pg-boss');

export async function prepare({ db, database, library, schema, orders, settings: { notify = true } }) {
  await createInbox(db);
  const boss = await connect({ database, library, schema });
  for (const name of ['order', 'ship']) await boss.createQueue(name, { notify });
  if (orders.length > 0) await boss.insert('order', orders.map(toJob));
  await boss.stop({ graceful: false });
  await analyze(db, schema);
}

export function analyze(db, schema) {
  return db.pool.query(`ANALYZE ${schema}_queue.job_common`);
}

export async function startOrders({ db, database, library, schema, accept, settings }) {
  const { batchSize, localConcurrency, transactional = false } = settings;
  const boss = await connect({ database, library, schema }, batchSize === 1 && freshStatistics);
  const handleTogether = async (jobs, tx) => {
    const orders = jobs.map(({ data }) => data);
    await insertOrders({ query: (...args) => tx.executeSql(...args) }, orders, `${schema}.orders`);
    await boss.insert('ship', orders.map(accept).map(toJob), { db: tx });
  };
  const handleOne = ({ data: order }) =>
    db.transaction(async (tx) => {
      if (!(await db.recordInbox(tx, 'orders', order.id))) return;
      const executeSql = (text, values) => tx.query(db.toStatement(text), values);
      await db.sendBoth(
        () => db.insertOrder(tx, order),
        () => boss.send('ship', accept(order), { db: { executeSql } }),
      );
    });
  const handle = transactional ? handleTogether : (jobs) => Promise.all(jobs.map(handleOne));
  await boss.work('order', { ...withoutDelay, batchSize, localConcurrency, transactional }, handle);
  return { stop: () => boss.stop(), send: (order) => boss.send('order', order) };
}

export async function startShipping({ database, library, schema, settings }, onEvent) {
  const boss = await connect({ database, library, schema });
  const workerId = await boss.work('ship', { ...withoutDelay, ...settings.consumer }, async (jobs) => {
    for (const { data } of jobs) onEvent(data);
  });
  pollShipping = () => boss.notifyWorker(workerId);
  return () => boss.stop();
}

/** Makes the consumer fetch now. After a batch that was not full, it would wait for its next poll. */
export function wakeShipping() {
  pollShipping();
}

let pollShipping;

/** Every setting that makes a worker fetch again at once while jobs are waiting. */
const withoutDelay = {
  burstWhenBatchFull: true,
  burstWhenReadyExceeds: 1,
  pollingIntervalSeconds: 0.5,
  notifyPollingIntervalSeconds: 0.5,
};

/** Without batches only `burstWhenReadyExceeds` applies. It reads the queue's statistics, which by default are a minute old. */
const freshStatistics = { superviseIntervalSeconds: 1, monitorIntervalSeconds: 1, queueCacheIntervalSeconds: 1 };

function connect({ database: { url }, library, schema }, statistics) {
  const options = { connectionString: url, schema: `${schema}_queue`, max: 12, useListenNotify: true, schedule: false };
  return new PgBoss({ ...options, pipeline: library === 'pipelined pg', ...statistics })
    .on('error', console.error)
    .start();
}

function toJob(data) {
  return { data };
}
