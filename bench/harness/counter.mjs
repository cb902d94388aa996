import { createHook } from 'node:async_hooks';
import { Socket } from 'node:net';
import { getHeapStatistics } from 'node:v8';

import { startHeapProfiler } from './meter.mjs';

/**
 * Runs one round twice, and combines the counts. `run` must use separate processes for the two values of `pass`: a hook
 * on promises makes V8 allocate more for as long as its process lives.
 */
export async function countInTwoPasses(run) {
  const counts = await run('plain');
  const { promises, timers } = await run('hooked');
  return { ...counts, promises, timers };
}

/**
 * Counts what this process sends and allocates, and returns the function that stops it and divides by the number of events.
 * Counting slows the process down, so a round that counts has no useful times.
 */
export function startCounter({ pass, databaseUrl, brokerUrl }) {
  const [databasePort, brokerPort] = [databaseUrl, brokerUrl].map((url) => url && Number(new URL(url).port));
  const counts = { roundTrips: 0, statements: 0, databaseWrites: 0, brokerWrites: 0, pullRequests: 0 };
  const bytesReadAtLastWrite = new WeakMap();
  const stopWatching = watchWrites((socket, chunks) => {
    if (socket.remotePort === brokerPort) {
      counts.brokerWrites += 1;
      for (const chunk of chunks) counts.pullRequests += countPullRequests(toBuffer(chunk));
    } else if (socket.remotePort === databasePort) {
      counts.databaseWrites += 1;
      if (databaseUrl.startsWith('postgres')) for (const chunk of chunks) counts.statements += countStatements(chunk);
      // Writes with no reply between them are pipelined.
      if (bytesReadAtLastWrite.get(socket) !== socket.bytesRead) counts.roundTrips += 1;
      bytesReadAtLastWrite.set(socket, socket.bytesRead);
    }
  });
  const created = { timers: 0, promises: 0 };
  const hook = createHook({
    init(_id, type) {
      if (type === 'PROMISE') created.promises += 1;
      else if (type === 'Timeout') created.timers += 1;
    },
  });
  if (pass === 'hooked') hook.enable();
  const stopProfiler = process.env.BENCH_PROFILE === undefined ? undefined : startHeapProfiler();
  const bytesBefore = getHeapStatistics().total_allocated_bytes;
  return (eventCount) => {
    const allocatedBytes = getHeapStatistics().total_allocated_bytes - bytesBefore;
    hook.disable();
    stopWatching();
    const totals = Object.entries({ ...counts, ...created, allocatedBytes });
    const perEvent = Object.fromEntries(totals.map(([name, count]) => [name, count / eventCount]));
    return { ...perEvent, profile: stopProfiler?.(eventCount) };
  };
}

/** Resolves with a function that reads the position in the WAL, on a connection of its own, and one that closes it. */
export async function watchWal(databaseUrl) {
  const { default: pg } = await import('pg');
  const client = new pg.Client(databaseUrl);
  await client.connect();
  return {
    readBytes: async () => Number((await client.query(`SELECT pg_current_wal_insert_lsn() - '0/0' AS at`)).rows[0].at),
    close: () => client.end(),
  };
}

const pullSubject = Buffer.from('CONSUMER.MSG.NEXT.');

function countPullRequests(bytes) {
  let count = 0;
  for (let at = bytes.indexOf(pullSubject); at >= 0; at = bytes.indexOf(pullSubject, at + 1)) count += 1;
  return count;
}

/** The types of Postgres's messages Query and Execute. */
const statementTypes = Buffer.from('QE');

/** pg writes whole messages, each a type and a length. The start-up message has no type, and begins with a zero. */
function countStatements(bytes) {
  let count = 0;
  for (let at = 0; at < bytes.length && bytes[at] !== 0; at += 1 + bytes.readUInt32BE(at + 1))
    if (statementTypes.includes(bytes[at])) count += 1;
  return count;
}

function toBuffer(chunk) {
  return Buffer.isBuffer(chunk) ? chunk : Buffer.from(chunk);
}

/** Node has no hook for a write that completes at once. These two methods see corked writes as one, as the kernel does. */
function watchWrites(onWrite) {
  const { _write, _writev } = Socket.prototype;
  Object.assign(Socket.prototype, {
    _write(chunk, ...rest) {
      onWrite(this, [chunk]);
      _write.call(this, chunk, ...rest);
    },
    _writev(entries, ...rest) {
      const chunks = entries.map(({ chunk }) => chunk);
      onWrite(this, chunks);
      _writev.call(this, entries, ...rest);
    },
  });
  return () => Object.assign(Socket.prototype, { _write, _writev });
}
