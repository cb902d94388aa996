// Two services. The first writes a row and emits an event for each order, exactly once; the second consumes those events.
import { setTimeout as sleep } from 'node:timers/promises';

import { openDatabase } from '../clients/database.mjs';
import { createOrder } from '../clients/orders.mjs';
import { startCounter, watchWal } from '../harness/counter.mjs';
import { getRetainedBytes, getTreeCpuMicros, startMeter } from '../harness/meter.mjs';

const modules = {
  inbox: 'nest',
  batch: 'nest',
  handWritten: 'hand-written',
  graphileWorker: 'graphile-worker',
  pgBoss: 'pg-boss',
};

let db;
let measureService;
let closeProcess;
let consumed;

/** Creates the tables, and the backlog of a job queue. The backlog on a broker is there already. */
export async function prepare({ implementation, library, backlogCount, ...setup }) {
  db = await openDatabase(library, setup.database.url, setup.schema);
  await db.createOrders();
  const service = await loadImplementation(implementation);
  await service.prepare?.({
    ...setup,
    library,
    db,
    orders: Array.from({ length: backlogCount }, (_, at) => createOrder(at)),
  });
}

/**
 * Works off the backlog, and then sends itself the remaining orders, one every `gapMs`. The first `warmCount` of the `count` events
 * are not measured: they open the connections, fill the database's caches and warm up the JIT compiler. Resolves when the last
 * order has reached its handler.
 */
export async function serve({ implementation, count, warmCount, backlogCount, gapMs, samplesMemory, ...setup }) {
  const { database, broker, brokerPid, schema, pass } = setup;
  const wal = pass === 'plain' && database.kind === 'postgres' ? await watchWal(database.url) : undefined;
  const readServerMicros = () => [database.pid, brokerPid].map((pid) => (pid ? getTreeCpuMicros(pid) : 0));
  let [handled, peakBytes, firstAtMs, serverMicros, stopMeter, stopCounter, walBefore] = [0, 0];
  const allHandled = Promise.withResolvers();
  /** Returns the event that announces an order. */
  const accept = ({ id, index, customer }) => {
    if (handled === warmCount) {
      serverMicros = readServerMicros();
      stopMeter = startMeter();
      walBefore = wal?.readBytes();
      if (pass !== undefined) stopCounter = startCounter({ pass, databaseUrl: database.url, brokerUrl: broker.url });
      firstAtMs = getSystemMs();
    }
    // Autovacuum comes too late for a round. With statistics that lack the second queue, pg-boss is several times slower.
    if (handled === Math.min(1_000, warmCount / 2)) void analyze?.(db, schema);
    handled += 1;
    if (handled === count) allHandled.resolve();
    if (samplesMemory && handled % 2_000 === 0) peakBytes = Math.max(peakBytes, getRetainedBytes());
    return { id, index, customer, addedAtMs: getSystemMs() };
  };
  const { analyze, startOrders } = await loadImplementation(implementation);
  const { stop, send } = await startOrders({ ...setup, db, accept, isBatched: implementation === 'batch' });
  measureService = async () => {
    const measured = count - warmCount;
    const counts = stopCounter?.(measured);
    const { cpuMicros, profile } = stopMeter(measured);
    const [databaseCpuMicros, serverCpuMicros] = readServerMicros().map(
      (now, at) => (now - serverMicros[at]) / measured,
    );
    if (wal !== undefined) counts.walBytes = ((await wal.readBytes()) - (await walBefore)) / measured;
    return { firstAtMs, cpuMicros, databaseCpuMicros, serverCpuMicros, profile, megabytes: peakBytes / 1e6, ...counts };
  };
  closeProcess = async () => {
    await stop();
    const rows = await db.countOrders();
    await db.drop();
    await db.close();
    await wal?.close();
    if (handled !== count || rows !== count) throw new Error(`${count} orders gave ${handled} runs and ${rows} rows`);
  };
  if (backlogCount === count) return allHandled.promise;
  while (handled < backlogCount) await sleep(100);
  await sleep(1_000);
  for (let index = backlogCount; index < count; index += 1) await Promise.all([send(createOrder(index)), sleep(gapMs)]);
}

/** Call it when the consumer has all events. Resolves with the CPU time of this process and of the servers, and the memory. */
export function measure() {
  return measureService();
}

/** Stops this process's service. The first service also checks its rows. */
export function close() {
  return closeProcess();
}

export async function startConsumer({ implementation, count, warmCount, ...setup }) {
  const latencies = new Float64Array(count).fill(NaN);
  let [arrived, cpuBefore, onLast] = [0];
  const done = new Promise((resolve) => (onLast = resolve));
  const { startShipping } = await loadImplementation(implementation);
  const stop = await startShipping(setup, ({ index, addedAtMs }) => {
    // An event may be delivered twice.
    if (!Number.isNaN(latencies[index])) return;
    latencies[index] = getSystemMs() - addedAtMs;
    if (arrived === warmCount) cpuBefore = process.cpuUsage();
    arrived += 1;
    if (arrived === count) onLast({ lastAtMs: getSystemMs(), cpu: process.cpuUsage(cpuBefore) });
  });
  consumed = done.then(({ lastAtMs, cpu }) => {
    const sorted = latencies.subarray(warmCount).sort();
    const [p50Ms, p99Ms] = [0.5, 0.99].map((share) => sorted[Math.floor(sorted.length * share)]);
    return { lastAtMs, p50Ms, p99Ms, consumerCpuMicros: (cpu.user + cpu.system) / sorted.length };
  });
  closeProcess = stop;
}

/**
 * Call it after `serve()`. Resolves when every event has arrived. The latency starts before the commit and ends in the consumer's
 * handler.
 */
export async function consume({ implementation, gapMs }) {
  const { wakeShipping } = await loadImplementation(implementation);
  // The wait for the last poll is no part of a backlog's throughput, but it is of the idle latency.
  const timer = wakeShipping === undefined || gapMs !== undefined ? undefined : setInterval(wakeShipping, 5);
  return consumed.finally(() => clearInterval(timer));
}

function loadImplementation(name) {
  return import(`../clients/${modules[name]}-service.mjs`);
}

/** A monotonic clock that all processes share. */
function getSystemMs() {
  return Number(process.hrtime.bigint()) / 1e6;
}
