// The services of workers/service.mjs on graphile-worker. A job is completed after its handler's commit, so an inbox row makes it
// take effect once.
import { setImmediate } from 'node:timers/promises';

import pg from 'pg';

import { createInbox, insertOrders, recordNewOrders } from './database.mjs';
import { loadPeer } from './load-peer.mjs';

const { Logger, run, runMigrations } = loadPeer('graphile-worker');
const logger = new Logger(() => (level, message) => level === 'error' && console.error(message));

/** With `batchSize`, each job holds that many orders: its manual calls these batch jobs. */
export async function prepare({ db, database, schema, orders, settings: { batchSize } }) {
  await createInbox(db);
  await runMigrations({ connectionString: database.url, schema: `${schema}_queue`, logger });
  await addJobs(db, db.pool, schema, 'order', batchSize === undefined ? orders : split(orders, batchSize));
  await analyze(db, schema);
}

export function analyze(db, schema) {
  return db.pool.query(`ANALYZE ${schema}_queue._private_jobs`);
}

/** With `collect`, each job holds one order, and the running jobs share their transactions. */
export async function startOrders({ db, database, library, schema, accept, settings }) {
  const addJob = (tx, task, payload) =>
    tx.query(db.toStatement(`SELECT id FROM ${schema}_queue.add_job($1, $2)`), [task, JSON.stringify(payload)]);
  const writeBatch = async (tx, orders) => {
    const fresh = await recordNewOrders(db, tx, orders);
    await db.sendBoth(
      () => insertOrders(tx, fresh),
      () => addJobs(db, tx, schema, 'ship', fresh.map(accept)),
    );
  };
  const order = (payload) =>
    db.transaction(async (tx) => {
      if (Array.isArray(payload)) return writeBatch(tx, payload);
      if (!(await db.recordInbox(tx, 'orders', payload.id))) return;
      await db.sendBoth(
        () => db.insertOrder(tx, payload),
        () => addJob(tx, 'ship', accept(payload)),
      );
    });
  const task = settings.collect === undefined ? order : collectBatches(order, settings.collect);
  const stop = await start({ database, library, schema }, settings, { order: task });
  return { stop, send: (payload) => addJob(db.pool, 'order', payload) };
}

export function startShipping({ settings, ...setup }, onEvent) {
  return start(setup, { ...settings, ...settings.consumer }, { ship: onEvent });
}

/** Its own statements get connections of their own, so they never wait for a handler. */
async function start({ database, library, schema }, { concurrentJobs, localQueueSize, completeDelayMs }, taskList) {
  const pgPool = new pg.Pool({ connectionString: database.url, max: 10, pipeline: library === 'pipelined pg' });
  pgPool.on('error', console.error).on('connect', (client) => client.on('error', console.error));
  const worker = {
    concurrentJobs,
    localQueue: { size: localQueueSize },
    completeJobBatchDelay: completeDelayMs,
    failJobBatchDelay: completeDelayMs,
  };
  const options = { pgPool, schema: `${schema}_queue`, taskList, logger, noHandleSignals: true };
  const runner = await run({ ...options, parsedCronItems: [], preset: { worker } });
  return () => runner.stop().then(() => pgPool.end());
}

/** Returns a task that ends when its payload has been written, as `StanBatch.add()` does. */
function collectBatches(write, { maxSize, concurrency }) {
  const waiting = [];
  let writerCount = 0;
  const writeWaiting = async () => {
    writerCount += 1;
    // The jobs of one fetch start in the same turn of the event loop.
    await setImmediate();
    while (waiting.length > 0) {
      const batch = waiting.splice(0, maxSize);
      const written = write(batch.map(({ payload }) => payload)).then(() => undefined);
      for (const { resolve } of batch) resolve(written);
      await Promise.allSettled([written]);
    }
    writerCount -= 1;
  };
  return (payload) =>
    new Promise((resolve) => {
      waiting.push({ payload, resolve });
      if (writerCount < concurrency) void writeWaiting();
    });
}

function addJobs(db, tx, schema, identifier, payloads) {
  const queue = `${schema}_queue`;
  const specs = `ARRAY(SELECT json_populate_recordset(NULL::${queue}.job_spec, $1))`;
  const jobs = payloads.map((payload) => ({ identifier, payload }));
  const statement = db.toStatement(`SELECT count(*) FROM ${queue}.add_jobs(${specs})`);
  return tx.query(statement, [JSON.stringify(jobs)]);
}

function split(items, size) {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, at) => items.slice(at * size, (at + 1) * size));
}
