// Two services. The first writes a row and an outbox event for each order, exactly once; the second consumes those events.
import { setTimeout as sleep } from 'node:timers/promises';

import { openDatabase } from '../clients/database.mjs';
import { getRetainedBytes, getTreeCpuMicros, startMeter, uniqueName } from '../harness/meter.mjs';

let closeService;
let consumed;

/**
 * Works off the backlog. Resolves when the outbox is empty, with the CPU time of this process and of Postgres, and the memory.
 * The first `warmCount` of the `count` events are not measured: they open the connections and fill the caches of Postgres.
 */
export async function serve({ implementation, library, database, count, warmCount, samplesMemory, ...setup }) {
  const schema = uniqueName().replaceAll('-', '_');
  const db = await openDatabase(library, database.url, schema);
  await db.pool.query(`CREATE SCHEMA ${schema}; CREATE TABLE orders (id text PRIMARY KEY, customer text, price int)`);

  let [handled, peakBytes, firstAtMs, databaseMicros, stopMeter, finish] = [0, 0];
  const done = new Promise((resolve) => (finish = resolve));
  /** Returns the event that announces an order. */
  const accept = ({ id, index, customer }) => {
    if (handled === warmCount) {
      databaseMicros = getTreeCpuMicros(database.pid);
      stopMeter = startMeter();
      firstAtMs = getSystemMs();
    }
    handled += 1;
    if (samplesMemory && handled % 2_000 === 0) peakBytes = Math.max(peakBytes, getRetainedBytes());
    if (handled === count) finish();
    return { id, index, customer, addedAtMs: getSystemMs() };
  };
  const { startOrders } = await loadImplementation(implementation);
  const stop = await startOrders({ ...setup, db, library, schema, accept, isBatched: implementation === 'batch' });
  await done;
  const readState = 'SELECT CAST(count(*) AS int) AS rows, EXISTS (SELECT FROM outbox) AS busy FROM orders';
  let state;
  do {
    await sleep(100);
    [state] = await db.query(db.pool, readState);
  } while (state.rows < count || state.busy);
  const { cpuMicros, profile } = stopMeter(count - warmCount);
  const databaseCpuMicros = (getTreeCpuMicros(database.pid) - databaseMicros) / (count - warmCount);
  closeService = async () => {
    await stop();
    await db.pool.query(`DROP SCHEMA ${schema} CASCADE`);
    await db.close();
  };
  if (handled !== count) throw new Error(`${count} orders were handled ${handled} times`);
  return { firstAtMs, cpuMicros, databaseCpuMicros, profile, megabytes: peakBytes / 1e6 };
}

export function close() {
  return closeService();
}

export async function startConsumer({ implementation, broker, output, count, warmCount }) {
  const latencies = new Float64Array(count).fill(NaN);
  let [arrived, finish] = [0];
  const done = new Promise((resolve) => (finish = resolve));
  const { startShipping } = await loadImplementation(implementation);
  const stop = await startShipping(broker, output, ({ index, addedAtMs }) => {
    // The outbox may publish an event twice.
    if (!Number.isNaN(latencies[index])) return;
    latencies[index] = getSystemMs() - addedAtMs;
    arrived += 1;
    if (arrived === count) finish(getSystemMs());
  });
  consumed = done.then(async (lastAtMs) => {
    await stop();
    return { lastAtMs, p99Ms: latencies.subarray(warmCount).sort()[Math.floor((count - warmCount) * 0.99)] };
  });
}

/** Resolves when every event has arrived. The latency starts before the commit and ends after the publish. */
export function consume() {
  return consumed;
}

function loadImplementation(name) {
  return import(name === 'handWritten' ? '../clients/hand-written-service.mjs' : '../clients/nest-service.mjs');
}

/** A monotonic clock that all processes share. */
function getSystemMs() {
  return Number(process.hrtime.bigint()) / 1e6;
}
